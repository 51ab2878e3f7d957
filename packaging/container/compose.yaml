# Five Redis servers and three nodes with one crontab, for a trial on one machine.
# In production, each server needs its own machine.
#   docker compose -f packaging/container/compose.yaml up --build --detach
#   docker compose -f packaging/container/compose.yaml exec a leader jobs
#   docker compose -f packaging/container/compose.yaml logs --follow a b c
name: leader

x-node: &node
  build:
    context: ../..
    dockerfile: packaging/container/Dockerfile
  image: leader
  command: [cron, /app/crontab]
  # An application would copy its crontab into its own image.
  volumes: ["./crontab:/app/crontab:ro,z"]
  # Also restarts after a reboot, when the agent has exited cleanly.
  restart: unless-stopped
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Must exceed the longest job, which is otherwise killed.
  stop_grace_period: 60s

x-environment: &environment
  LEADER_CLUSTER: demo
  LEADER_QUORUM: redis://redis-1 redis://redis-2 redis://redis-3 redis://redis-4 redis://redis-5
  LEADER_LEASE: 10s
  GREETING: hello

x-instance: &instance
  image: redis:7-alpine
  restart: always
  read_only: true
  # The servers need no persistence.
  command: [redis-server, --save, "", --dir, /tmp]
  tmpfs: [/tmp]

services:
  redis-1: *instance
  redis-2: *instance
  redis-3: *instance
  redis-4: *instance
  redis-5: *instance
  a:
    <<: *node
    environment: {<<: *environment, LEADER_NODE: a}
  b:
    <<: *node
    environment: {<<: *environment, LEADER_NODE: b}
  c:
    <<: *node
    environment: {<<: *environment, LEADER_NODE: c}
