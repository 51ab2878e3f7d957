# The tests of alerts.yml: each alert fires when it should, and does not when it should not.
# Run: promtool test rules examples/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: LeaderAgentAbsent
    interval: 15s
    input_series:
      - series: 'up{job="leader", instance="a"}'
        values: '1x20 0x20'
      - series: 'up{job="leader", instance="b"}'
        values: '1x60'
    alert_rule_test:
      - eval_time: 5m
        alertname: LeaderAgentAbsent
        exp_alerts: []
      - eval_time: 5m30s
        alertname: LeaderAgentAbsent
        exp_alerts: []
      - eval_time: 7m
        alertname: LeaderAgentAbsent
        exp_alerts:
          - exp_labels: { severity: warning, job: leader, instance: a }
            exp_annotations:
              summary: "The agent on a does not answer"
              description: "This node cannot lead, and its guarded jobs do not run: see the agent's log."

  - name: LeaderMissing
    interval: 5s
    input_series:
      - series: 'leader_is_leader{election="default", instance="a"}'
        values: '1x12 0x60'
      - series: 'leader_is_leader{election="default", instance="b"}'
        values: '0x24 1x6 0x60'
    alert_rule_test:
      - eval_time: 1m
        alertname: LeaderMissing
        exp_alerts: []
      - eval_time: 1m20s
        alertname: LeaderMissing
        exp_alerts: []
      - eval_time: 2m20s
        alertname: LeaderMissing
        exp_alerts: []
      - eval_time: 4m
        alertname: LeaderMissing
        exp_alerts:
          - exp_labels: { severity: critical, election: default }
            exp_annotations:
              summary: "Nobody leads default"
              description: "`leader status default` on any node says why."

  - name: LeaderMissing
    interval: 15s
    input_series:
      - series: 'leader_is_leader{cluster="prod", election="default", instance="a"}'
        values: '0x20'
      - series: 'leader_is_leader{cluster="staging", election="default", instance="b"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 2m
        alertname: LeaderMissing
        exp_alerts:
          - exp_labels: { severity: critical, cluster: prod, election: default }
            exp_annotations:
              summary: "Nobody leads default"
              description: "`leader status default` on any node says why."

  - name: LeaderAllAgentsAbsent
    interval: 15s
    input_series:
      - series: 'up{job="leader", cluster="prod", instance="a"}'
        values: '0x20'
      - series: 'up{job="leader", cluster="prod", instance="b"}'
        values: '1x8 0x12'
      - series: 'up{job="leader", cluster="staging", instance="c"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 2m
        alertname: LeaderAllAgentsAbsent
        exp_alerts: []
      - eval_time: 4m
        alertname: LeaderAllAgentsAbsent
        exp_alerts:
          - exp_labels: { severity: critical, cluster: prod }
            exp_annotations:
              summary: "No agent of the cluster responds"
              description: "If the agents are down, no guarded job runs and none can send an alert: check the nodes."

  - name: LeaderAllAgentsAbsent
    interval: 15s
    input_series:
      - series: 'up{job="leader", instance="a"}'
        values: '1x4 stale'
    alert_rule_test:
      - eval_time: 4m
        alertname: LeaderAllAgentsAbsent
        exp_alerts:
          - exp_labels: { severity: critical, job: leader }
            exp_annotations:
              summary: "No agent of the cluster responds"
              description: "If the agents are down, no guarded job runs and none can send an alert: check the nodes."

  - name: LeaderNoMajority
    interval: 15s
    input_series:
      - series: 'leader_tolerated_failures{instance="a"}'
        values: '1x8 0x8 -1x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: LeaderNoMajority
        exp_alerts: []
      - eval_time: 4m15s
        alertname: LeaderNoMajority
        exp_alerts: []
      - eval_time: 6m
        alertname: LeaderNoMajority
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: "a reaches no majority of the Redis servers"
              description: "Nobody can lead without one: `leader status` names each server and what is wrong."

  - name: LeaderNoSpareInstance
    interval: 15s
    input_series:
      - series: 'leader_tolerated_failures{instance="a"}'
        values: '1x8 0x40'
      - series: 'leader_tolerated_failures{instance="single"}'
        values: '0x60'
      - series: 'leader_instance_up{instance="a", redis_instance="x"}'
        values: '1x60'
      - series: 'leader_instance_up{instance="a", redis_instance="y"}'
        values: '1x60'
      - series: 'leader_instance_up{instance="a", redis_instance="z"}'
        values: '1x60'
      - series: 'leader_instance_up{instance="single", redis_instance="x"}'
        values: '1x60'
    alert_rule_test:
      - eval_time: 2m
        alertname: LeaderNoSpareInstance
        exp_alerts: []
      - eval_time: 6m
        alertname: LeaderNoSpareInstance
        exp_alerts: []
      - eval_time: 9m
        alertname: LeaderNoSpareInstance
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "If one more Redis server fails, nobody can lead (a)"
              description: "Fix the servers that `leader status` names."

  - name: LeaderInstanceDown
    interval: 15s
    input_series:
      - series: 'leader_instance_up{instance="a", redis_instance="x"}'
        values: '0x60'
      - series: 'leader_instance_up{instance="b", redis_instance="x"}'
        values: '1x60'
      - series: 'leader_instance_up{instance="a", redis_instance="y"}'
        values: '1x8 0x40'
      - series: 'leader_instance_up{instance="b", redis_instance="y"}'
        values: '1x8 0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: LeaderInstanceDown
        exp_alerts: []
      - eval_time: 3m30s
        alertname: LeaderInstanceDown
        exp_alerts: []
      - eval_time: 6m
        alertname: LeaderInstanceDown
        exp_alerts:
          - exp_labels: { severity: warning, redis_instance: y }
            exp_annotations:
              summary: "Redis server y does not vote for any node"
              description: "`leader doctor` says what is wrong with it, and what to do."

  - name: LeaderJobInTrouble
    interval: 15s
    input_series:
      - series: 'leader_job_in_trouble{leader_job="report", election="default", instance="a"}'
        values: '0x8 1x20 0x20'
      - series: 'leader_job_in_trouble{leader_job="report", election="default", instance="b"}'
        values: '0x8 1x20 0x20'
      - series: 'leader_job_in_trouble{leader_job="brief", election="default", instance="a"}'
        values: '0x8 1x2 0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: LeaderJobInTrouble
        exp_alerts: []
      - eval_time: 5m
        alertname: LeaderJobInTrouble
        exp_alerts:
          - exp_labels: { severity: warning, leader_job: report }
            exp_annotations:
              summary: "The last run of report went wrong"
              description: "`leader jobs report` shows how, and on which node."
      - eval_time: 9m
        alertname: LeaderJobInTrouble
        exp_alerts: []

  - name: LeaderTickMissed
    interval: 1m
    input_series:
      - series: 'leader_job_runs_total{leader_job="report", result="missed", instance="a"}'
        values: '0x90 1x120'
      - series: 'leader_job_runs_total{leader_job="report", result="done", instance="a"}'
        values: '0+1x210'
      - series: 'leader_job_runs_total{leader_job="old", result="interrupted", instance="a"}'
        values: '7x210'
      - series: 'leader_job_runs_total{leader_job="old", result="interrupted", instance="b"}'
        values: '7x210'
    alert_rule_test:
      - eval_time: 89m
        alertname: LeaderTickMissed
        exp_alerts: []
      - eval_time: 100m
        alertname: LeaderTickMissed
        exp_alerts:
          - exp_labels: { severity: warning, leader_job: report }
            exp_annotations:
              summary: "A scheduled run of report was missed or interrupted in the last hour"
              description: "`leader jobs report` shows which, and on which node."
      - eval_time: 3h
        alertname: LeaderTickMissed
        exp_alerts: []

  - name: LeaderTickMissed
    interval: 1m
    input_series:
      - series: 'leader_job_runs_total{leader_job="first", result="missed", instance="a"}'
        values: '_x70 1x80'
    alert_rule_test:
      - eval_time: 69m
        alertname: LeaderTickMissed
        exp_alerts: []
      - eval_time: 80m
        alertname: LeaderTickMissed
        exp_alerts:
          - exp_labels: { severity: warning, leader_job: first }
            exp_annotations:
              summary: "A scheduled run of first was missed or interrupted in the last hour"
              description: "`leader jobs first` shows which, and on which node."
      - eval_time: 2h25m
        alertname: LeaderTickMissed
        exp_alerts: []

  - name: LeaderFlapping
    interval: 1m
    input_series:
      - series: 'leader_leaderships_gained_total{election="default", instance="a"}'
        values: '0+1x3 3x100'
      - series: 'leader_leaderships_gained_total{election="default", instance="b"}'
        values: '0x3 0+1x4 4x100'
      - series: 'leader_leaderships_gained_total{election="calm", instance="a"}'
        values: '9x20 10x100'
    alert_rule_test:
      - eval_time: 2m
        alertname: LeaderFlapping
        exp_alerts: []
      - eval_time: 30m
        alertname: LeaderFlapping
        exp_alerts:
          - exp_labels: { severity: warning, election: default }
            exp_annotations:
              summary: "default has changed its leader more than four times in an hour"
              description: "See leader_leaderships_lost_total by cause, and `leader status`."
      - eval_time: 1h40m
        alertname: LeaderFlapping
        exp_alerts: []

  - name: LeaderRenewalSlow
    interval: 1m
    input_series:
      - series: 'leader_lease_duration_seconds{instance="a"}'
        values: '10x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="fast", le="0.1"}'
        values: '0+20x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="fast", le="0.5"}'
        values: '0+20x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="fast", le="1.0"}'
        values: '0+20x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="fast", le="+Inf"}'
        values: '0+20x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="slow", le="0.1"}'
        values: '0+10x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="slow", le="0.5"}'
        values: '0+10x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="slow", le="1.0"}'
        values: '0+20x60'
      - series: 'leader_round_trip_seconds_bucket{instance="a", redis_instance="slow", le="+Inf"}'
        values: '0+20x60'
    alert_rule_test:
      - eval_time: 8m
        alertname: LeaderRenewalSlow
        exp_alerts: []
      - eval_time: 30m
        alertname: LeaderRenewalSlow
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, redis_instance: slow }
            exp_annotations:
              summary: "slow answers a slowly: 990ms"
              description: "That is more than half of the time that agents wait, a tenth of the lease: use a longer one."

  - name: LeaderClockIncident
    interval: 1m
    input_series:
      - series: 'leader_clock_incidents_total{kind="clock-jumped", instance="a"}'
        values: '0x30 1x120'
      - series: 'leader_clock_incidents_total{kind="frozen", instance="a"}'
        values: '3x150'
    alert_rule_test:
      - eval_time: 29m
        alertname: LeaderClockIncident
        exp_alerts: []
      - eval_time: 40m
        alertname: LeaderClockIncident
        exp_alerts:
          - exp_labels: { severity: warning, kind: clock-jumped, instance: a }
            exp_annotations:
              summary: "a was paused, or its clock jumped (clock-jumped)"
              description: "The agent's log says for how long: look at the host, its hypervisor and its time service."
      - eval_time: 2h
        alertname: LeaderClockIncident
        exp_alerts: []

  - name: LeaderPausedForLong
    interval: 5m
    input_series:
      - series: 'leader_paused{instance="a"}'
        values: '0x12 1x60'
      - series: 'leader_paused{instance="b"}'
        values: '0x12 1x30 0x30'
    alert_rule_test:
      - eval_time: 1h
        alertname: LeaderPausedForLong
        exp_alerts: []
      - eval_time: 4h
        alertname: LeaderPausedForLong
        exp_alerts: []
      - eval_time: 5h30m
        alertname: LeaderPausedForLong
        exp_alerts:
          - exp_labels: { severity: info, instance: a }
            exp_annotations:
              summary: "a has been paused for four hours"
              description: "Let it lead again with `leader resume`."

  - name: LeaderFeatureDown
    interval: 1m
    input_series:
      - series: 'leader_feature_up{instance="a", feature="alerts"}'
        values: '0x20'
      - series: 'leader_feature_up{instance="b", feature="alerts"}'
        values: '0x3 1x16'
    alert_rule_test:
      - eval_time: 9m
        alertname: LeaderFeatureDown
        exp_alerts: []
      - eval_time: 11m
        alertname: LeaderFeatureDown
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, feature: alerts }
            exp_annotations:
              summary: "The feature alerts is down on a"
              description: "The agent's log has the error."

  - name: LeaderProblem
    interval: 1m
    input_series:
      - series: 'leader_problems{instance="a", kind="undelivered"}'
        values: '1x20'
      - series: 'leader_problems{instance="a", kind="leader-not-ready"}'
        values: '1x20'
      - series: 'leader_problems{instance="a", kind="stuck"}'
        values: '1x20'
      - series: 'leader_problems{instance="b", kind="stuck"}'
        values: '1x20'
      - series: 'leader_problems{instance="a", kind="failed"}'
        values: '1x20'
      - series: 'leader_problems{instance="a", kind="paused"}'
        values: '1x20'
      - series: 'leader_problems{instance="a", kind="drift"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: LeaderProblem
        exp_alerts: []
      - eval_time: 11m
        alertname: LeaderProblem
        exp_alerts:
          - exp_labels: { severity: warning, kind: undelivered }
            exp_annotations:
              summary: "The cluster has a problem of the kind undelivered"
              description: "`leader health` describes it. If it is `undelivered`, leader's own alerts do not arrive."
          - exp_labels: { severity: warning, kind: leader-not-ready }
            exp_annotations:
              summary: "The cluster has a problem of the kind leader-not-ready"
              description: "`leader health` describes it. If it is `undelivered`, leader's own alerts do not arrive."
          - exp_labels: { severity: warning, kind: stuck }
            exp_annotations:
              summary: "The cluster has a problem of the kind stuck"
              description: "`leader health` describes it. If it is `undelivered`, leader's own alerts do not arrive."
