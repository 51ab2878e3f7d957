---
# The role's settings and their defaults.
# Run: site.yml uses it; a host's or a group's variables in hosts.yml override these
leader_package: leader.deb # relative to the playbook

# Set one of these two lists, the same on every node.
leader_addresses: [] # the machines on which `leader setup` runs a Redis server
leader_instances: [] # the URLs of existing Redis servers

# With leader_addresses.
leader_group: nodes # the inventory group in which a new machine looks for a node to join

# With leader_instances.
leader_username: "" # the Redis ACL user; empty means "default"
leader_password: "" # from a vault

# With leader_addresses, the defaults are the values that `leader setup` writes.
leader_cluster: "{{ 'prod' if leader_addresses else 'main' }}"
leader_lease: "{{ '5s' if leader_addresses else '10s' }}"
leader_keep_output: "{{ true if leader_addresses else none }}"

leader_log_output: null # true or false; null keeps the node's value, which `leader setup` turns on for a new cluster

leader_crontabs: {} # the name of each file in /etc/cron.d, and its text; the role deletes none
leader_users: null # users besides root who may run guarded jobs, such as [deploy]
leader_on_trouble: null # a list of alert commands; keep one with a secret URL in a vault
leader_elections:
  default: 100 # the priority of this node; with 0 it never leads
leader_extra_config: "" # more TOML tables, such as [fitness] or [api]
leader_remove_settings: false # true lets the role remove keys that were set on a node

# The list and the lease change in two steps, see leader-quorum(1).
leader_generation: 1
leader_previous: {} # in the first step: the old instances and lease
