---
# The role's settings and their defaults.
# Run: site.yml uses it; a host's or a group's variables in hosts.yml override these
leader_package: leader.deb # relative to the playbook
leader_cluster: main
leader_instances: [] # Redis servers, the same on every node
leader_lease: 10s
leader_username: "" # the Redis ACL user; empty means "default"
leader_password: "" # from a vault
leader_elections:
  default: 100 # the priority of this node
# The keys of [jobs]. Null leaves one out.
leader_users: null # users besides root who may run guarded jobs, such as [deploy]
leader_on_trouble: null # a list of alert commands; keep one with a secret URL in a vault
leader_keep_output: null
leader_extra_config: "" # more TOML tables, such as [fitness] or [api]
leader_remove_settings: false # true lets the role remove keys that were set on a node
# The list and the lease change in two steps, see leader-quorum(1).
leader_generation: 1
leader_previous: {} # in the first step: the old instances and lease
