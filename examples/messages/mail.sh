#!/bin/sh
# Sends a mail about failed jobs, through the mail server of this machine or another one.
# Run by the agent: on_trouble = ["/usr/local/bin/mail.sh root@example.org smtp://localhost"] in [jobs] of leader.toml
#
# It speaks SMTP, since the `sendmail` of Postfix and Exim needs privileges that the agent's service does not give.
set -eu
from=leader@$LEADER_NODE
id=$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')@$LEADER_NODE
printf 'From: <%s>\nTo: <%s>\nDate: %s\nMessage-ID: <%s>\nSubject: %s\n\n%s\n' \
    "$from" "$1" "$(date -R)" "$id" "$LEADER_SUMMARY" "$LEADER_TEXT" |
    curl -fsS --crlf "$2" --mail-from "$from" --mail-rcpt "$1" -T -
