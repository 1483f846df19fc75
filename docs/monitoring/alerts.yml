# Alert rules for Prometheus. The page "Monitoring" describes the metrics, and the annotation `runbook` names what to do.
# A metric that arrives by OTLP can have its unit as a suffix, `_seconds` or `_ratio`, so the rules ask for both names.
# Prometheus itself adds the labels `job` and `instance`. With OTLP, `job` is the `service.name`, or
# `<service.namespace>/<service.name>` if the service has a namespace. The rules work with each value.
groups:
  - name: nestjs-fenced-lock
    rules:
      - alert: LockLost
        expr: sum by (job, lock_manager, lock_label, lock_reason) (increase(lock_losses_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'A lock "{{ $labels.lock_label }}" of {{ $labels.job }} was lost during its work ({{ $labels.lock_reason }})'
          description: Another instance may have done the same work at the same time. The log has the key, the cause and what to do.
          runbook: nestjs-fenced-lock/docs/runbook.md#locklost

      # A failed call stays in the range for 2 minutes, so calls must keep failing for about 3. A restart of a server is shorter.
      # increase() needs two samples in its range. With one sample a minute, one can be late, and the subtraction applies.
      - alert: LockStoreUnavailable
        expr: sum by (job, lock_manager) (increase(lock_attempts_total{lock_outcome="unavailable"}[2m]) or lock_attempts_total{lock_outcome="unavailable"} - lock_attempts_total{lock_outcome="unavailable"} offset 2m) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Calls of {{ $labels.job }} have failed for minutes, because the lock store is unavailable'
          description: Requests get 503, and scheduled jobs wait. The log has a reason for each server, after "is unavailable".
          runbook: nestjs-fenced-lock/docs/runbook.md#lockstoreunavailable

      # A quarantine or a failover ends by itself, so it is only reported if it takes unusually long.
      - alert: LockStorePaused
        expr: sum by (job, lock_manager) (increase(lock_attempts_total{lock_outcome="paused"}[2m]) or lock_attempts_total{lock_outcome="paused"} - lock_attempts_total{lock_outcome="paused"} offset 2m) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Calls of {{ $labels.job }} have failed for minutes, because of a quarantine or a failover'
          description: '"node_modules/.bin/nestjs-fenced-lock status" shows the state of each server, and when it grants locks again.'
          runbook: nestjs-fenced-lock/docs/runbook.md#lockstorepaused

      - alert: LockHolderStalled
        expr: sum by (job, lock_manager, lock_label) (increase(lock_stalled_holders_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'A process has stopped renewing a lock "{{ $labels.lock_label }}", which blocks calls of {{ $labels.job }}'
          description: The key is free when its ttl ends. The log names the process and that time, after "has stopped renewing".
          runbook: nestjs-fenced-lock/docs/runbook.md#lockholderstalled

      - alert: LockClockWrong
        expr: abs(lock_clock_offset or lock_clock_offset_seconds) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.instance }} of {{ $labels.job }} differs from the clock of the lock store by {{ $value | humanizeDuration }}'
          description: Scheduled jobs start too early or too late. Synchronize this machine with NTP, or the lock store if all instances have this alert.
          runbook: nestjs-fenced-lock/docs/runbook.md#lockclockwrong

      - alert: LockNodeDown
        expr: max by (job, lock_manager, lock_node) (lock_node_down or lock_node_down_ratio) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'At least one instance of {{ $labels.job }} cannot reach the lock server {{ $labels.lock_node }}'
          description: With several Redis nodes, locks work while a majority of them responds. Repair this one before another fails.
          runbook: nestjs-fenced-lock/docs/runbook.md#locknodedown

      - alert: LockRenewalsLate
        expr: sum by (job, lock_manager, lock_label) (increase(lock_late_renewals_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Locks "{{ $labels.lock_label }}" of {{ $labels.job }} were nearly lost, because their renewals came late'
          description: The event loop of the application is blocked, or the lock store or the network is slow.
          runbook: nestjs-fenced-lock/docs/runbook.md#lockrenewalslate

      # When all instances ask for a key at once, as for a scheduled job, each of them is refused once for each grant.
      # So the rule compares the grants of all instances with the refusals of one, and their number doesn't matter.
      # A few refusals without a grant are normal: a run can be long, or its instance can end before the next scrape.
      - alert: LockNearlyAlwaysBusy
        expr: sum by (job, lock_manager, lock_label) (increase(lock_attempts_total{lock_outcome="granted"}[1h])) < 0.01 * (max by (job, lock_manager, lock_label) (increase(lock_attempts_total{lock_outcome="busy"}[1h])) > 20)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Hardly any call of {{ $labels.job }} gets the lock "{{ $labels.lock_label }}"'
          description: Work under this lock hangs or takes too long. "node_modules/.bin/nestjs-fenced-lock ls" shows who holds the key.
          runbook: nestjs-fenced-lock/docs/runbook.md#locknearlyalwaysbusy

      - alert: LockWaitsLong
        expr: histogram_quantile(0.95, sum by (job, lock_manager, lock_label, le) (rate(lock_wait_bucket{lock_outcome="granted"}[10m]) or rate(lock_wait_seconds_bucket{lock_outcome="granted"}[10m]))) > 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Calls of {{ $labels.job }} wait for the lock "{{ $labels.lock_label }}" for more than 10 s'
          description: 5 % of the calls wait for longer than that. Shorten the work under the lock, or lock less with each key.
          runbook: nestjs-fenced-lock/docs/runbook.md#lockwaitslong

      # While another instance works as the leader, the value returns to 0 within this time.
      - alert: LockLeaderFailing
        expr: max by (job, lock_manager, lock_label) (lock_election_failing or lock_election_failing_ratio) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'The election "{{ $labels.lock_label }}" of {{ $labels.job }} has no working leader'
          description: The leaders fail again and again. The log line with "tries again to become the leader" has the error.
          runbook: nestjs-fenced-lock/docs/runbook.md#lockleaderfailing

      # `catchUp` says that the owner of a job wants each run completed, so only such a job is critical.
      - alert: LockJobOverdue
        expr: max by (job, lock_manager, lock_job) (lock_job_overdue{lock_catch_up!="false"}) == 1 or max by (job, lock_manager, lock_job) (lock_job_overdue_ratio{lock_catch_up!="false"}) == 1
        labels: { severity: critical }
        annotations:
          summary: 'The scheduled job {{ $labels.lock_job }} has not run on time (reported by {{ $labels.job }})'
          description: '"node_modules/.bin/nestjs-fenced-lock jobs" shows its last runs.'
          runbook: nestjs-fenced-lock/docs/runbook.md#lockjoboverdue

      - alert: LockJobOverdue
        expr: max by (job, lock_manager, lock_job) (lock_job_overdue{lock_catch_up="false"}) == 1 or max by (job, lock_manager, lock_job) (lock_job_overdue_ratio{lock_catch_up="false"}) == 1
        labels: { severity: warning }
        annotations:
          summary: 'The scheduled job {{ $labels.lock_job }} has not run on time (reported by {{ $labels.job }})'
          description: '"node_modules/.bin/nestjs-fenced-lock jobs" shows its last runs.'
          runbook: nestjs-fenced-lock/docs/runbook.md#lockjoboverdue

      # An overdue job has its own alert.
      - alert: LockJobIncomplete
        expr: (max by (job, lock_manager, lock_job) (lock_job_incomplete{lock_catch_up!="false"}) == 1 or max by (job, lock_manager, lock_job) (lock_job_incomplete_ratio{lock_catch_up!="false"}) == 1) unless max by (job, lock_manager, lock_job) (lock_job_overdue or lock_job_overdue_ratio) == 1
        labels: { severity: critical }
        annotations:
          summary: 'The latest run of the scheduled job {{ $labels.lock_job }} is not completed (reported by {{ $labels.job }})'
          description: '"node_modules/.bin/nestjs-fenced-lock jobs" shows why, and how to repeat or resolve the run.'
          runbook: nestjs-fenced-lock/docs/runbook.md#lockjobincomplete

      - alert: LockJobIncomplete
        expr: (max by (job, lock_manager, lock_job) (lock_job_incomplete{lock_catch_up="false"}) == 1 or max by (job, lock_manager, lock_job) (lock_job_incomplete_ratio{lock_catch_up="false"}) == 1) unless max by (job, lock_manager, lock_job) (lock_job_overdue or lock_job_overdue_ratio) == 1
        labels: { severity: warning }
        annotations:
          summary: 'The latest run of the scheduled job {{ $labels.lock_job }} is not completed (reported by {{ $labels.job }})'
          description: '"node_modules/.bin/nestjs-fenced-lock jobs" shows why, and how to repeat or resolve the run.'
          runbook: nestjs-fenced-lock/docs/runbook.md#lockjobincomplete

      # The run may only have more work than usual, so this pages nobody.
      - alert: LockJobHanging
        expr: (max by (job, lock_manager, lock_job) (lock_job_hanging) == 1 or max by (job, lock_manager, lock_job) (lock_job_hanging_ratio) == 1) unless max by (job, lock_manager, lock_job) (lock_job_overdue or lock_job_overdue_ratio) == 1
        labels: { severity: warning }
        annotations:
          summary: 'A run of the scheduled job {{ $labels.lock_job }} takes far longer than expected (reported by {{ $labels.job }})'
          description: '"node_modules/.bin/nestjs-fenced-lock jobs" shows both durations, and the process.'
          runbook: nestjs-fenced-lock/docs/runbook.md#lockjobhanging
