#!/bin/sh
# Sends notifications to Slack, Teams, ntfy, mail and many other services, with the `apprise` command.
# Run by the agent: on_trouble = ["/usr/local/bin/apprise.sh /etc/leader/apprise"] in [jobs] of leader.toml
#
# Install apprise for all users, as with `apt install apprise`. The file has one URL per line, for example:
#
#     slack://xoxb-BOT_TOKEN/#CHANNEL
#     workflows://HOST/WORKFLOW/SIGNATURE
#     ntfys://ntfy.example.org/ops?mode=private
#     mailto://example.org?smtp=localhost&from=leader@example.org&to=ops@example.org
#
# The URLs are secrets: give the file mode 0640 and the group leader. Check it with `leader config test-alert`.
#
# - Without mode=private, apprise may take your ntfy server's name for a topic of the public service.
# - ntfys:// needs apprise 0.9.8 or later. workflows:// is for Teams, and needs 1.8.1.
# - Debian 12's apprise 1.2.0 reports the success of a Slack webhook (slack://A/B/C) as failure. Use 1.2.1 or slack.sh.
# - If one service fails, each retry goes to all of them: prefer one command and file per service.
# - An invalid URL beside valid ones is skipped.
# - For a private certificate authority, set REQUESTS_CA_BUNDLE.
set -eu
printf '%s\n' "$LEADER_TEXT" | apprise --verbose --config "$1" --title "$LEADER_SUMMARY" >&2
