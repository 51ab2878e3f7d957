#!/bin/sh
# A long loop that checks before each step whether this node still leads, and for long enough to finish the step.
# Run from every node's crontab: leader is-leader && examples/steps/steps.sh COMMAND ITEM...
#
# COMMAND gets one ITEM after the other; one call may take STEP (2s), which is well below the lease. If the loop may
# not continue, it exits 75. A planned hand-over does not wait for a step that has begun. If that matters, start the whole
# loop with `leader run`, which ends it before another node leads.
set -eu
command=$1
shift

for item in "$@"; do
    if ! leader is-leader --for "${STEP:-2s}"; then
        echo "steps.sh: this node does not lead for ${STEP:-2s} more: stopped before $item" >&2
        exit 75
    fi
    "$command" "$item"
done
