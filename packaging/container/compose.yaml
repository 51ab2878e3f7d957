# Five Redis servers and three nodes, for a trial on one machine. In production, each server needs its own machine.
#   docker compose -f packaging/container/compose.yaml up --build --detach
#   docker compose -f packaging/container/compose.yaml exec a leader status
# A node's crontab on the host asks its own agent:
#   * * * * *  docker compose -f …/compose.yaml exec -T a leader is-leader && job
name: leader

x-node: &node
  build:
    context: ../..
    dockerfile: packaging/container/Dockerfile
  image: leader
  # Also restarts after a reboot, when the agent has exited cleanly.
  restart: unless-stopped
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Must exceed the time that jobs and hooks need to finish during a hand-over.
  stop_grace_period: 60s

x-environment: &environment
  LEADER_CLUSTER: demo
  LEADER_QUORUM: redis://redis-1 redis://redis-2 redis://redis-3 redis://redis-4 redis://redis-5
  LEADER_LEASE: 10s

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
    volumes: ["a-run:/run/leader", "a-state:/var/lib/leader"]
  b:
    <<: *node
    environment: {<<: *environment, LEADER_NODE: b}
    volumes: ["b-run:/run/leader", "b-state:/var/lib/leader"]
  c:
    <<: *node
    environment: {<<: *environment, LEADER_NODE: c}
    volumes: ["c-run:/run/leader", "c-state:/var/lib/leader"]

volumes:
  a-run:
  a-state:
  b-run:
  b-state:
  c-run:
  c-state:
