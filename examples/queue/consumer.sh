#!/bin/sh
# A singleton daemon that processes the files in a shared directory in order.
# Run on every node, by the service manager: leader run --service queue -- examples/queue/consumer.sh /srv/queue HANDLER
#
# To add work, write a file elsewhere on that file system, and rename it into QUEUE/new. HANDLER gets its path. If the
# consumer is stopped, the next one first repeats the file that was being handled: each is handled at least once. If
# HANDLER fails, the file moves to QUEUE/failed.
set -eu
handler=$2
cd "$1"
mkdir -p new work handled failed

while :; do
    for file in work/* new/*; do
        [ -e "$file" ] || continue
        name=${file##*/}
        [ "$file" = "work/$name" ] || mv "$file" work/
        status=0
        "$handler" "$PWD/work/$name" || status=$?
        # ended by a signal: it has not failed, it was stopped
        [ "$status" -lt 128 ] || exit "$status"
        if [ "$status" -eq 0 ]; then mv "work/$name" handled/; else mv "work/$name" failed/; fi
    done
    sleep "${PAUSE:-1}"
done
