#!/bin/sh
# Sends a message about failed jobs to a Slack or Mattermost channel: the summary, then a line for each job.
# Run by the agent: on_trouble = ["/usr/local/bin/slack.sh /etc/leader/slack"] in [jobs] of leader.toml
#
# That file has the line `url = "https://hooks.slack.com/services/…"`, an incoming webhook. Anybody who knows the address
# can write there: give the file mode 0640 and the group leader. Slack accepts at most 40,000 characters.
set -eu
status=$(printf '%s\n%s' "$LEADER_SUMMARY" "$LEADER_TEXT" |
    python3 -c 'import json, sys; print(json.dumps({"text": sys.stdin.read()[:30000]}))' |
    curl -sS -o /dev/null -w '%{http_code}' -K "$1" -H "Content-Type: application/json" --data-binary @-)
case $status in # `curl -f` would accept a redirect, which delivers nothing
2??) ;;
*) echo "the server responded with HTTP status $status" >&2 && exit 1 ;;
esac
