---
# The cluster of the quick start: three machines, each with its own Redis server.
# Run in examples/ansible: ansible-inventory -i hosts.yml --list
nodes:
  hosts:
    web1:
      ansible_host: 10.0.0.11
    web2:
      ansible_host: 10.0.1.11
    web3:
      ansible_host: 10.0.2.11
  vars:
    leader_addresses: [10.0.0.11, 10.0.1.11, 10.0.2.11]
    leader_on_trouble:
      - apprise -t "$LEADER_SUMMARY" -b "$LEADER_TEXT" "ntfys://ntfy.example.org/ops?mode=private"
    leader_crontabs:
      report: |
        SHELL=/usr/bin/leader-once
        * * * * *  root  LEADER_JOB=report date
