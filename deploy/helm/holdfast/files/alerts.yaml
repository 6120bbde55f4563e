# The members of one cluster must share their job and namespace labels, and differ from
# other clusters in one of them. The job may have any name.
# The console of the PostgreSQL engine is no member, and belongs in the job "holdfast-engine".
# The rules need Prometheus 2.42 or later.
groups:
  - name: holdfast
    rules:
      - record: holdfast:members:scraped
        expr: count by (job, namespace) (holdfast_is_leader)
      # A cluster that has vanished lacks holdfast_members.
      - record: holdfast:members:expected
        expr: max by (job, namespace) (holdfast_members) or max_over_time(holdfast:members:scraped[1d])
      # A target is a member if it was one within a day, or is in the job "holdfast".
      - record: holdfast:member:down
        expr: >
          (up{job="holdfast"} == 0 unless on (job, instance) last_over_time(holdfast_engine_up[1d]))
          or (up == 0 and on (job, instance) last_over_time(holdfast_is_leader[1d]))
      # A job is that of an engine if it has had that metric within a day, or its name begins with "holdfast-engine".
      - record: holdfast:engine:expected
        expr: >
          group by (job, namespace) (up{job=~"holdfast-engine.*"} or last_over_time(holdfast_engine_up[1d]))
      # While this fires, the alerts about queues and jobs have no data. It fires before they resolve.
      # An engine that fails some of the scrapes keeps those alerts from ever firing, so it counts too.
      - alert: HoldfastEngineDown
        expr: >
          holdfast:engine:expected unless on (job, namespace)
          (holdfast_engine_up == 1 unless changes(holdfast_engine_up[10m]) >= 6)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No console can read the PostgreSQL engine, so no lock or job is monitored. Check the database, and the log of holdfast console."
      # A pod without an address is no target, so it shows only in the count.
      - alert: HoldfastMemberDown
        expr: >
          holdfast:member:down
          or on (job, namespace) (holdfast:members:expected unless holdfast:members:scraped >= holdfast:members:expected)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.instance "A member" }} cannot be scraped. Check the process, its host and holdfast cluster status.'
      - alert: HoldfastNoLeader
        expr: >
          (holdfast:members:expected
            or count by (job, namespace) (up{job="holdfast"} unless on (job, instance) last_over_time(holdfast_engine_up[1d]))
            or on () (absent({__name__=~"holdfast_.+"}) unless on () holdfast:engine:expected))
          unless on (job, namespace) holdfast_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No scraped member is the leader, so no lock is granted or expires. Restore a majority of the members."
      - alert: HoldfastSeveralLeaders
        expr: sum by (job, namespace) (holdfast_is_leader) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The members have formed separate services, which grant the same locks. Run holdfast cluster status with all addresses."
      - alert: HoldfastSecondService
        expr: holdfast_peer_other_service == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has met a member of another service, which may grant the same locks. Its log names that member."
      # A cluster also has two members for a short time while it grows, or while one is replaced.
      - alert: HoldfastTwoMembers
        expr: max by (job, namespace) (holdfast_members) == 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has two members, so it stops if either fails. Add a third with holdfast cluster add."
      - alert: HoldfastMemberNotReady
        expr: holdfast_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot serve requests. Its /readyz page gives the reason."
      - alert: HoldfastNoProgress
        expr: holdfast_no_progress == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not keeping up with the log. Run holdfast cluster status, and check its disk and network."
      - alert: HoldfastPeerConnectionBlocked
        expr: holdfast_peer_members_blocked > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Pings pass between {{ $labels.instance }} and a peer, but data does not. Check the MTU and any firewall or proxy."
      - alert: HoldfastFrequentElections
        expr: max by (job, namespace) (increase(holdfast_leader_changes_total[15m])) >= 5
        labels: {severity: warning}
        annotations:
          summary: "Leadership keeps moving. Check disk latency, CPU and the network."
      - alert: HoldfastSessionsOverdue
        expr: holdfast_sessions_overdue > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Expired sessions still hold locks on {{ $labels.instance }}. Run holdfast cluster transfer, and report the bug."
      - alert: HoldfastTokenDomainForked
        expr: max by (job, namespace) (holdfast_gate_refusals_ahead_total) > 0
        labels: {severity: critical}
        annotations:
          summary: "A gate saw a token that this service never issued. Find and stop the second copy of the service."
      - alert: HoldfastStaleWriteRefused
        expr: max by (job, namespace) (increase(holdfast_gate_refusals_total{kind="stale"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A gate rejected a client that had lost its lock. Run holdfast refusals to find the client. Only a Go gate with a Reporter and holdfast gate http report refusals, so other gates never raise this alert."
      - alert: HoldfastRequestsRefused
        expr: rate(holdfast_requests_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is refusing new work. Its log names the limit."
      - alert: HoldfastQuotaReached
        expr: sum by (job, namespace, reason) (rate(holdfast_policy_refusals_total{reason!="denied"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests keep exceeding the quota {{ $labels.reason }}. Run holdfast auth usage to find the identity."
      - alert: HoldfastLimitAlmostReached
        expr: max by (job, namespace, limit) (holdfast_capacity_used / holdfast_capacity_limit) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The limit {{ $labels.limit }} is {{ $value | humanizePercentage }} used. Raise it, or free space, as with holdfast job clear."
      # These limits cannot be raised, and etcd's own alerts on its database size do not apply.
      - alert: HoldfastKeyspaceAlmostFull
        expr: max by (job, namespace, limit) (holdfast_capacity_used{limit=~"etcd-.+"} / holdfast_capacity_limit) >= 0.9
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The keyspace uses {{ $value | humanizePercentage }} of its limit {{ $labels.limit }}, and will soon refuse puts and locks. Delete keys; compaction frees nothing."
      # A very small quota is full in normal use.
      - alert: HoldfastQuotaAlmostReached
        expr: max by (job, namespace, identity, quota) (holdfast_identity_usage / (holdfast_identity_limit >= 10)) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.identity }} uses {{ $value | humanizePercentage }} of its quota {{ $labels.quota }}. Run holdfast auth usage."
      - alert: HoldfastDiskAlmostFull
        expr: holdfast_disk_free_bytes < 512 * 1024 * 1024
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has under 512 MiB of disk space and will soon refuse new locks."
      - alert: HoldfastSlowDisk
        expr: histogram_quantile(0.99, rate(holdfast_log_write_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 1% of the log writes on {{ $labels.instance }} take more than 100 ms."
      # A short-lived certificate counts only in the last fifth of its lifetime.
      - alert: HoldfastCertificateExpiring
        expr: >
          holdfast_certificate_expiry_timestamp_seconds - time() < 7 * 86400
          unless holdfast_certificate_expiry_timestamp_seconds - time() > holdfast_certificate_lifetime_seconds / 5
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.use }} {{ $labels.file }} of {{ $labels.instance }} expires soon. Renew it with holdfast cluster cert; no restart is needed."
      - alert: HoldfastClientCertificateExpiring
        expr: >
          min by (job, namespace, identity) (
            holdfast_client_certificate_expiry_timestamp_seconds - time() < 7 * 86400
            unless holdfast_client_certificate_expiry_timestamp_seconds - time() > holdfast_client_certificate_lifetime_seconds / 5
          )
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the client {{ $labels.identity }} expires soon. Run holdfast cluster status --clients to find its host."
      - alert: HoldfastCertificateReloadFailing
        expr: holdfast_certificate_reload_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses its changed {{ $labels.use }} certificate files, and still uses the old ones. Its log gives the cause."
      # Only the leader reports queues and jobs. keep_firing_for bridges a change of leader.
      - alert: HoldfastQueueStalled
        expr: max by (job, namespace) (holdfast_oldest_waiter_seconds{kind="plain"}) > 900
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: "A request has waited over 15 minutes for a lock. Run holdfast lock queues to find it."
      - alert: HoldfastHoldOverdue
        expr: max by (job, namespace) (holdfast_holds_overdue) > 0
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: "A ShedLock job has outlasted its lockAtMostFor, and no other node can run it. Run holdfast lock check to find it."
      - alert: HoldfastQueueLong
        expr: max by (job, namespace) (holdfast_longest_queue) > 1000
        for: 5m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Over 1,000 requests wait for one lock. Run holdfast lock queues."
      - alert: HoldfastPossibleDeadlock
        expr: max by (job, namespace) (holdfast_possible_deadlocks) > 0
        for: 2m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Sessions wait for each other in a cycle. Run holdfast lock queues, then stop a client or revoke a grant."
      # A scraper that may not see lock names gets one alert for all jobs.
      - alert: HoldfastJobFailed
        expr: >
          max by (job, namespace, lock) (holdfast_job_failed_keys or holdfast_job_failed) > 0
          or on (job, namespace) max by (job, namespace) (holdfast_jobs_with_failed_keys or holdfast_jobs{state="failed"}) > 0
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'A key of {{ or $labels.lock "a job" }} failed, lost its lock or could not start. Run holdfast job list --unhealthy, and repeat or dismiss it.'
      - alert: HoldfastJobOverdue
        expr: >
          max by (job, namespace, lock) (holdfast_job_overdue) == 1
          or on (job, namespace) max by (job, namespace) (holdfast_jobs{state="overdue"}) > 0
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'The next run of {{ or $labels.lock "a job" }} has not succeeded in time. Run holdfast job list --unhealthy, and check its scheduler. Only runs with --schedule or --once-for count.'
      - alert: HoldfastJobMissed
        expr: >
          max by (job, namespace, lock) (holdfast_job_missed) == 1
          or on (job, namespace) max by (job, namespace) (holdfast_jobs_with_missed_occurrences) > 0
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'An occurrence of {{ or $labels.lock "a job" }} got no run. Check that its hosts are up, and that each run ends before the next is due.'
      # At nine tenths, locks with many keys refuse new ones.
      - alert: HoldfastJobKeysFillingUp
        expr: max by (job, namespace) (holdfast_capacity_used{limit="older-run-keys"} / holdfast_capacity_limit) >= 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Finished keys use {{ $value | humanizePercentage }} of their room, and large jobs are refused at 90%. Find those with holdfast job list, and shorten their remember."
      - alert: HoldfastJobKeysForgotten
        expr: >
          max by (job, namespace, lock) (holdfast_job_forgotten_keys) > 0
          or on (job, namespace) max by (job, namespace) (delta(holdfast_job_keys_forgotten_early_total[1h])) > 0
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'Keys of {{ or $labels.lock "a job" }} were forgotten early, and can run again. Give its runs a shorter --remember.'
