#!/bin/sh
# Sends a message about failed jobs to a Microsoft Teams channel: an Adaptive Card with a line for each job.
# Run by the agent: on_trouble = ["/usr/local/bin/teams.sh /etc/leader/teams"] in [jobs] of leader.toml
#
# That file has the line `url = "https://…"`, the address of a workflow that posts to a channel when a webhook request is
# received. Anybody who knows it can write there: give the file mode 0640 and the group leader. Teams accepts at most
# 28 kB, so the card has the first 50 lines.
set -eu
message=$(python3 -c '
import json, os

lines = [os.environ["LEADER_SUMMARY"], *os.environ["LEADER_TEXT"].splitlines()[:50]]
card = {
    "type": "AdaptiveCard",
    "version": "1.4",
    "body": [{"type": "TextBlock", "text": line, "wrap": True} for line in lines],
}
kind = "application/vnd.microsoft.card.adaptive"
print(json.dumps({"type": "message", "attachments": [{"contentType": kind, "content": card}]}))
')
status=$(printf '%s\n' "$message" |
    curl -sS -o /dev/null -w '%{http_code}' -K "$1" -H "Content-Type: application/json" --data-binary @-)
case $status in # `curl -f` would accept a redirect, which delivers nothing
2??) ;;
*) echo "the server responded with HTTP status $status" >&2 && exit 1 ;;
esac
