# Run with: promtool test rules alerts_test.yaml
# Each series is healthy for the first 30 minutes and unhealthy at 60.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="holdfast",instance="a"}'
        values: 1x30 0x30
      - series: 'holdfast_is_leader{job="holdfast",instance="a"}'
        values: 1x30 stale
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastMemberDown"}', value: 1}
          - {labels: '{alertname="HoldfastNoLeader"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'up{job="holdfast",instance="a"}'
        values: 1x60
      - series: 'holdfast_is_leader{job="holdfast",instance="a"}'
        values: 1x30 0x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastNoLeader"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_ready{job="holdfast",instance="a"}'
        values: 1x30 0x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastMemberNotReady"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_sessions_overdue{job="holdfast",instance="a"}'
        values: 0x30 1x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastSessionsOverdue"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_gate_refusals_ahead_total{job="holdfast",instance="a"}'
        values: 0x30 1x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastTokenDomainForked"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_gate_refusals_total{job="holdfast",instance="a",kind="stale"}'
        values: 0x55 1x5
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastStaleWriteRefused"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_requests_refused_total{job="holdfast",instance="a"}'
        values: 0x30 1+1x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastRequestsRefused"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_disk_free_bytes{job="holdfast",instance="a"}'
        values: 2000000000x30 100000000x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastDiskAlmostFull"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_log_write_duration_seconds_bucket{job="holdfast",instance="a",le="0.0512"}'
        values: 0+10x30 300x30
      - series: 'holdfast_log_write_duration_seconds_bucket{job="holdfast",instance="a",le="0.4096"}'
        values: 0+10x60
      - series: 'holdfast_log_write_duration_seconds_bucket{job="holdfast",instance="a",le="+Inf"}'
        values: 0+10x60
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastSlowDisk"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast",instance="a"}'
        values: 607500x60
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastCertificateExpiring"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_oldest_waiter_seconds{job="holdfast",kind="plain"}'
        values: 0x20 0+60x40
      - series: 'holdfast_oldest_waiter_seconds{job="holdfast",kind="candidate"}'
        values: 86400+60x60
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastQueueStalled"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_longest_queue{job="holdfast"}'
        values: 1000x30 1001x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastQueueLong"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_possible_deadlocks{job="holdfast"}'
        values: 0x30 1x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastPossibleDeadlock"}', value: 1}
  # A pod has no address, so its target is gone.
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="a"}', values: 1x60}
      - {series: 'holdfast_members{job="pods",namespace="locks",instance="a"}', values: 3x60}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="d"}', values: 0x60}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="b"}', values: 0x30 stale}
      - {series: 'up{job="pods",namespace="locks",instance="b"}', values: 1x30 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastMemberDown"}', value: 1}
  # The same, in a release without holdfast_members.
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="a"}', values: 1x60}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="b"}', values: 0x30 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastMemberDown"}', value: 1}
  # A member is down in a job that also has other programs.
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="a"}', values: 1x60}
      - {series: 'holdfast_members{job="pods",namespace="locks",instance="a"}', values: 3x60}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="d"}', values: 0x60}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="b"}', values: 0x30 stale}
      - {series: 'up{job="pods",namespace="locks",instance="b"}', values: 1x30 0x30}
      - {series: 'up{job="pods",namespace="locks",instance="other"}', values: 0x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastMemberDown"}', value: 1}
  # One of two clusters vanishes.
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="a"}', values: 1x30 stale}
      - {series: 'holdfast_members{job="pods",namespace="locks",instance="a"}', values: 1x30 stale}
      - {series: 'holdfast_is_leader{job="pods",namespace="test",instance="b"}', values: 1x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastMemberDown"}', value: 1}
          - {labels: '{alertname="HoldfastNoLeader"}', value: 1}
  # The only cluster has been gone for over a day.
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="a"}', values: 1x30 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - {labels: '{alertname="HoldfastNoLeader"}', value: 1}
  # One pod gets a new address, and another member is removed.
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="a"}', values: 1x60}
      - {series: 'holdfast_members{job="pods",namespace="locks",instance="a"}', values: 4x40 3x20}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="d"}', values: 0x60}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="b"}', values: 0x30 stale}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="b2"}', values: _x31 0x30}
      - {series: 'holdfast_is_leader{job="pods",namespace="locks",instance="c"}', values: 0x40 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
  # A certificate of 24 hours reaches its last fifth.
  - interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="pods",namespace="locks",instance="a"}', values: 20000x60}
      - {series: 'holdfast_certificate_lifetime_seconds{job="pods",namespace="locks",instance="a"}', values: 86400x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastCertificateExpiring"}', value: 1}
  # Its renewal ends the alert.
  - interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="pods",namespace="locks",instance="a"}', values: 20000x55 89700x5}
      - {series: 'holdfast_certificate_lifetime_seconds{job="pods",namespace="locks",instance="a"}', values: 86400x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
  # A quota refuses requests; denials do not count.
  - interval: 1m
    input_series:
      - {series: 'holdfast_policy_refusals_total{job="pods",namespace="locks",reason="locks",instance="a"}', values: 0x30 1+1x30}
      - {series: 'holdfast_policy_refusals_total{job="pods",namespace="locks",reason="denied",instance="a"}', values: 0+1x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastQuotaReached"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_no_progress{job="holdfast"}'
        values: 0x28 1 0 1x30
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastNoProgress"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_peer_members_blocked{job="holdfast"}'
        values: 0x28 1 0 1x30
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastPeerConnectionBlocked"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="holdfast",instance="a"}', values: 1x60}
      - {series: 'holdfast_is_leader{job="holdfast",instance="b"}', values: 0x30 1x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastSeveralLeaders"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'holdfast_client_certificate_expiry_timestamp_seconds{job="holdfast",instance="a",identity="billing"}', values: 607500x60}
      - {series: 'holdfast_client_certificate_lifetime_seconds{job="holdfast",instance="a",identity="billing"}', values: 31536000x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastClientCertificateExpiring"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'holdfast_certificate_reload_failing{job="holdfast",instance="a",use="server"}', values: 0x30 1x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastCertificateReloadFailing"}', value: 1}
  # The cluster in the namespace "totals" is scraped without the names of its locks.
  - interval: 1m
    input_series:
      - series: 'holdfast_job_failed{job="holdfast",instance="a",lock="billing"}'
        values: 0x30 1x30
      - series: 'holdfast_job_failed{job="holdfast",instance="a",lock="healthy"}'
        values: 0x60
      - series: 'holdfast_jobs{job="holdfast",instance="a",state="failed"}'
        values: 0x30 1x30
      - series: 'holdfast_jobs{job="holdfast",namespace="totals",instance="b",state="failed"}'
        values: 0x30 3x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname, namespace, lock) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{lock="billing",alertname="HoldfastJobFailed"}', value: 1}
          - {labels: '{namespace="totals",alertname="HoldfastJobFailed"}', value: 1}
  # The cluster in the namespace "totals" is scraped without the names of its locks.
  - interval: 1m
    input_series:
      - series: 'holdfast_job_overdue{job="holdfast",instance="a",lock="billing"}'
        values: 0x30 1x30
      - series: 'holdfast_job_overdue{job="holdfast",instance="a",lock="healthy"}'
        values: 0x60
      - series: 'holdfast_jobs{job="holdfast",instance="a",state="overdue"}'
        values: 0x30 1x30
      - series: 'holdfast_jobs{job="holdfast",namespace="totals",instance="b",state="overdue"}'
        values: 0x30 3x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname, namespace, lock) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{lock="billing",alertname="HoldfastJobOverdue"}', value: 1}
          - {labels: '{namespace="totals",alertname="HoldfastJobOverdue"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'holdfast_job_missed{job="holdfast",lock="sync"}', values: 0x30 1x9 0x20}
      - {series: 'holdfast_jobs_with_missed_occurrences{job="holdfast",namespace="totals"}', values: 0x30 1x9 0x20}
    promql_expr_test:
      - expr: count by (alertname, namespace, lock) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{lock="sync",alertname="HoldfastJobMissed"}', value: 1}
          - {labels: '{namespace="totals",alertname="HoldfastJobMissed"}', value: 1}
      - {expr: ALERTS, eval_time: 60m, exp_samples: []}
  # A healthy job runs for an hour while its standby waits.
  - interval: 1m
    input_series:
      - series: 'holdfast_oldest_waiter_seconds{job="holdfast",instance="a",kind="standby"}'
        values: 0+60x60
      - series: 'holdfast_oldest_waiter_seconds{job="holdfast",instance="a",kind="plain"}'
        values: 0x60
      - series: 'holdfast_jobs{job="holdfast",instance="a",state="healthy"}'
        values: 1x60
    promql_expr_test:
      - {expr: ALERTS, eval_time: 60m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'holdfast_capacity_used{job="holdfast",limit="state-bytes"}', values: 79x30 80x30}
      - {series: 'holdfast_capacity_limit{job="holdfast",limit="state-bytes"}', values: 100x60}
      - {series: 'holdfast_identity_usage{job="holdfast",identity="a",quota="locks"}', values: 79x30 80x30}
      - {series: 'holdfast_identity_limit{job="holdfast",identity="a",quota="locks"}', values: 100x60}
      - {series: 'holdfast_job_forgotten_keys{job="holdfast",lock="events"}', values: 0x30 5x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastLimitAlmostReached"}', value: 1}
          - {labels: '{alertname="HoldfastQuotaAlmostReached"}', value: 1}
          - {labels: '{alertname="HoldfastJobKeysForgotten"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'holdfast_capacity_used{job="holdfast",limit="older-run-keys"}', values: 49x30 50x30}
      - {series: 'holdfast_capacity_limit{job="holdfast",limit="older-run-keys"}', values: 100x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastJobKeysFillingUp"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'holdfast_capacity_used{job="holdfast",limit="etcd-keys"}', values: 89x30 90x30}
      - {series: 'holdfast_capacity_limit{job="holdfast",limit="etcd-keys"}', values: 100x60}
      - {series: 'holdfast_capacity_used{job="holdfast",limit="etcd-bytes"}', values: 89x45 90x15}
      - {series: 'holdfast_capacity_limit{job="holdfast",limit="etcd-bytes"}', values: 100x60}
      - {series: 'holdfast_capacity_used{job="holdfast",limit="sessions"}', values: 95x60}
      - {series: 'holdfast_capacity_limit{job="holdfast",limit="sessions"}', values: 100x60}
    promql_expr_test:
      - {expr: 'ALERTS{severity="critical"}', eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastKeyspaceAlmostFull"}', value: 2}
  # A later success does not hide a failed key. No member reports it while the leader changes.
  - interval: 1m
    input_series:
      - {series: 'holdfast_job_failed{job="holdfast",instance="a",lock="billing"}', values: 0x30 stale}
      - {series: 'holdfast_job_failed_keys{job="holdfast",instance="a",lock="billing"}', values: 1x30 stale}
      - {series: 'holdfast_job_failed_keys{job="holdfast",instance="b",lock="billing"}', values: _x33 1x17 0x10}
    promql_expr_test:
      - expr: sum(count_over_time(ALERTS{alertname="HoldfastJobFailed",alertstate="firing"}[19m30s]))
        eval_time: 40m
        exp_samples: [{value: 20}]
      - {expr: ALERTS, eval_time: 60m, exp_samples: []}
  - interval: 1m
    input_series:
      - series: 'holdfast_peer_other_service{job="holdfast",instance="a"}'
        values: 0x30 1x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastSecondService"}', value: 1}
  # A rolling restart is no cause for an alert, but a leader that keeps returning is.
  - interval: 1m
    input_series:
      - series: 'holdfast_leader_changes_total{job="holdfast",instance="a"}'
        values: 1x20 2 3 4x27 5+1x9
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastFrequentElections"}', value: 1}
  # A replacement takes a few minutes.
  - interval: 1m
    input_series:
      - series: 'holdfast_members{job="holdfast",instance="a"}'
        values: 3x20 2x40
    promql_expr_test:
      - {expr: 'ALERTS{alertname="HoldfastTwoMembers",alertstate="firing"}', eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertname="HoldfastTwoMembers",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastTwoMembers"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'holdfast_holds_overdue{job="holdfast",instance="a"}'
        values: 0x30 1x30
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastHoldOverdue"}', value: 1}
  # A database that is down is reported while the alerts that lack their data still fire.
  - interval: 1m
    input_series:
      - series: 'up{job="holdfast-engine",instance="a"}'
        values: 1x60
      - series: 'holdfast_engine_up{job="holdfast-engine",instance="a"}'
        values: 1x40 0x20
      - series: 'holdfast_holds_overdue{job="holdfast-engine",instance="a"}'
        values: 0x30 1x9 stale
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 43m
        exp_samples:
          - {labels: '{alertname="HoldfastEngineDown"}', value: 1}
          - {labels: '{alertname="HoldfastHoldOverdue"}', value: 1}
  # An engine that fails every other scrape is down, and so is a second one whose console has never answered.
  - interval: 1m
    input_series:
      - series: 'holdfast_engine_up{job="holdfast-engine",instance="a"}'
        values: 1 0 1 0 1 0 1 0 1 0 1
      - series: 'up{job="holdfast-engine-billing",instance="b"}'
        values: 0x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HoldfastEngineDown"}', value: 2}
  # A dead console raises no alert about a cluster, whatever its job is called.
  - interval: 1m
    input_series:
      - series: 'up{job="holdfast-engine",instance="a"}'
        values: 1x30 0x30
      - series: 'holdfast_engine_up{job="holdfast-engine",instance="a"}'
        values: 1x30 stale
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastEngineDown"}', value: 1}
  - interval: 1m
    input_series:
      - series: 'up{job="holdfast",instance="a"}'
        values: 1x30 0x30
      - series: 'holdfast_engine_up{job="holdfast",instance="a"}'
        values: 1x30 stale
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="HoldfastEngineDown"}', value: 1}
