# Alerts for leader's agents; scrape every node's `[api] listen` port under the job name "leader".
# Run: name alerts.yml in rule_files of prometheus.yml; promtool check rules examples/prometheus/alerts.yml
#
# With several clusters, give every target a `cluster` label, or the leader of one hides that another has none.
groups:
  - name: leader
    rules:
      - alert: LeaderAgentAbsent
        expr: up{job="leader"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.instance }} does not answer"
          description: "This node cannot lead, and its guarded jobs do not run: see the agent's log."

      - alert: LeaderAllAgentsAbsent
        # A failed scrape removes an agent's series, so LeaderMissing cannot fire then.
        expr: max by (cluster) (up{job="leader"}) == 0 or absent(up{job="leader"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No agent of the cluster responds"
          description: "If the agents are down, no guarded job runs and none can send an alert: check the nodes."

      - alert: LeaderMissing
        expr: max by (cluster, election) (leader_is_leader) < 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Nobody leads {{ $labels.election }}"
          description: "`leader status {{ $labels.election }}` on any node says why."

      - alert: LeaderNoMajority
        expr: leader_tolerated_failures < 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of the Redis servers"
          description: "Nobody can lead without one: `leader status` names each server and what is wrong."

      - alert: LeaderNoSpareInstance
        expr: leader_tolerated_failures == 0 and on (instance) count by (instance) (leader_instance_up) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "If one more Redis server fails, nobody can lead ({{ $labels.instance }})"
          description: "Fix the servers that `leader status` names."

      - alert: LeaderInstanceDown
        expr: max by (cluster, redis_instance) (leader_instance_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Redis server {{ $labels.redis_instance }} does not vote for any node"
          description: "`leader doctor` says what is wrong with it, and what to do."

      - alert: LeaderJobInTrouble
        expr: max by (cluster, leader_job) (leader_job_in_trouble) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The last run of {{ $labels.leader_job }} went wrong"
          description: "`leader jobs {{ $labels.leader_job }}` shows how, and on which node."

      - alert: LeaderFeatureDown
        # While the feature "alerts" is down, the node exports neither leader_problems nor leader_job_in_trouble.
        expr: leader_feature_up == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The feature {{ $labels.feature }} is down on {{ $labels.instance }}"
          description: "The agent's log has the error."

      - alert: LeaderProblem
        # Leaves out the kinds that other rules cover, and those that raise no alert of leader's own.
        expr: |
          max by (cluster, kind) (leader_problems{
            kind!~"no-majority|no-leader|server-down|feature-down|failed|stopped|interrupted|missed",
            kind!~"paused|unfit|incident|lost-runs|copy|port-closed"
          }) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has a problem of the kind {{ $labels.kind }}"
          description: "`leader health` describes it. If it is `undelivered`, leader's own alerts do not arrive."

      - alert: LeaderTickMissed
        # the second half: the counter has no earlier value if the first run that an agent saw was missed
        expr: |
          max by (cluster, leader_job) (increase(leader_job_runs_total{result=~"missed|interrupted"}[1h])) > 0
          or max by (cluster, leader_job) (
            leader_job_runs_total{result=~"missed|interrupted"} > 0
            unless leader_job_runs_total{result=~"missed|interrupted"} offset 1h
          )
        labels: { severity: warning }
        annotations:
          summary: "A scheduled run of {{ $labels.leader_job }} was missed or interrupted in the last hour"
          description: "`leader jobs {{ $labels.leader_job }}` shows which, and on which node."

      - alert: LeaderFlapping
        expr: sum by (cluster, election) (increase(leader_leaderships_gained_total[1h])) > 4
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.election }} has changed its leader more than four times in an hour"
          description: "See leader_leaderships_lost_total by cause, and `leader status`."

      - alert: LeaderRenewalSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, redis_instance, le) (rate(leader_round_trip_seconds_bucket[10m])))
            > on (instance) group_left () 0.05 * leader_lease_duration_seconds
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.redis_instance }} answers {{ $labels.instance }} slowly: {{ $value | humanizeDuration }}"
          description: "That is more than half of the time that agents wait, a tenth of the lease: use a longer one."

      - alert: LeaderClockIncident
        expr: increase(leader_clock_incidents_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} was paused, or its clock jumped ({{ $labels.kind }})"
          description: "The agent's log says for how long: look at the host, its hypervisor and its time service."

      - alert: LeaderPausedForLong
        expr: leader_paused == 1
        for: 4h
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} has been paused for four hours"
          description: "Let it lead again with `leader resume`."
