#!/bin/sh
# Sends a message about failed jobs to ntfy, or to any other service that accepts plain text.
# Run by the agent: on_trouble = ["/usr/local/bin/ntfy.sh /etc/leader/ntfy"] in [jobs] of leader.toml
#
# That file has the line `url = "https://ntfy.example.org/ops"`. Anybody who knows the address can write there: give the
# file mode 0640 and the group leader.
set -eu
status=$(curl -sS -o /dev/null -w '%{http_code}' -K "$1" -H "Title: $LEADER_SUMMARY" --data-raw "$LEADER_TEXT")
case $status in # `curl -f` would accept a redirect, which delivers nothing
2??) ;;
*) echo "the server responded with HTTP status $status" >&2 && exit 1 ;;
esac
