# Alert rules for Doyen. Scrape every server of a cluster in one Prometheus job whose name begins
# with "doyen". Each alert has a row under "Alerts" on the manual's troubleshooting page.
groups:
  - name: doyen
    rules:
      - alert: DoyenServerDown
        expr: up{job=~"doyen.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."

      - alert: DoyenNoServerReady
        expr: max by (job) (up{job=~"doyen.*"}) unless max by (job) (doyen_ready) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No server of {{ $labels.job }} is ready."

      - alert: DoyenServerNotReady
        expr: doyen_ready == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but is not ready."

      - alert: DoyenNoSingletonHolder
        expr: max by (job) (doyen_singleton_holder) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No server of {{ $labels.job }} holds the singleton."

      - alert: DoyenMembersMissing
        expr: max by (job) (doyen_members{role="server",reachable="true"}) < max by (job) (doyen_seed_nodes)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has only {{ $value }} reachable servers."

      # A rolling restart moves the singleton about once for each server.
      - alert: DoyenSingletonFlapping
        expr: max by (job) (delta(doyen_singleton_epoch[15m])) > max by (job) (doyen_seed_nodes) + 2
        labels: { severity: warning }
        annotations:
          summary: "The singleton of {{ $labels.job }} moves again and again."

      - alert: DoyenReloadFailed
        expr: doyen_config_last_reload_successful == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refused its configuration file."

      - alert: DoyenLoginFileInvalid
        expr: doyen_login_file_valid == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use {{ $labels.key }}."

      - alert: DoyenCredentialExpiring
        expr: doyen_credential_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a credential ({{ $labels.kind }}) that expires within a week."

      - alert: DoyenStoreDamaged
        expr: max by (job) (doyen_problem{cause="store-damaged"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The metadata store of {{ $labels.job }} went back or lost a record."

      - alert: DoyenStandbyMissing
        expr: max by (job) (doyen_problem{cause="standby-missing"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Commits of {{ $labels.job }} wait for a synchronous standby of PostgreSQL."

      - alert: DoyenCommitsBlocked
        expr: max by (job) (doyen_problem{cause="commits-blocked"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "A client of the metadata store blocks the commits of {{ $labels.job }}."

      - alert: DoyenCommitsFailing
        expr: doyen_problem{cause="commits-failing"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} can read the metadata store, but not commit."

      - alert: DoyenCommitsLost
        expr: max by (job) (doyen_problem{cause="commits-lost"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "PostgreSQL has lost acknowledged commits of {{ $labels.job }}."

      - alert: DoyenLoginRefused
        expr: doyen_problem{cause="login-refused"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The store refuses new logins of {{ $labels.instance }}."

      - alert: DoyenNoConnectionLeft
        expr: max by (job) (doyen_problem{cause="no-connection-left"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The database of {{ $labels.job }} has no connection left for a driver."

      - alert: DoyenConnectFailing
        expr: doyen_problem{cause="connect-failing"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot open new connections to the store."

      - alert: DoyenNoUsableServer
        expr: max by (job) (doyen_problem{cause="no-usable-server"}) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Every available server of {{ $labels.job }} is drained or broken, so no context can start."

      - alert: DoyenBucketUnsafe
        expr: max by (job) (doyen_problem{cause="bucket-unsafe"}) == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The bucket of {{ $labels.job }} does not check conditional writes."

      - alert: DoyenSlowLookup
        expr: doyen_problem{cause="slow-lookup"} == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Name look-ups on {{ $labels.instance }} are slow or fail."

      - alert: DoyenHostBroken
        expr: max by (job) (doyen_problem{cause="host-broken"}) == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A host of {{ $labels.job }} cannot run new contexts; /readyz says which."

      - alert: DoyenDriverSilent
        expr: max by (job) (doyen_problem{cause="driver-silent"}) == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "A driver of {{ $labels.job }} is silent."

      # The replacement of a spare may take 10 minutes to start.
      - alert: DoyenPoolFailing
        expr: max by (job) (doyen_problem{cause="pool-failing"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A pool of {{ $labels.job }} lacks warm spares; GET /spares says why."

      - alert: DoyenHostDrained
        expr: max by (job) (doyen_problem{cause="host-drained"}) == 1
        for: 6h
        labels: { severity: info }
        annotations:
          summary: "A server of {{ $labels.job }} has been drained for 6 hours."

      # Servers of earlier releases have only the second metric.
      - alert: DoyenStoreUnavailable
        expr: max without (cause) (doyen_problem{cause="store-unavailable"}) == 1 or doyen_store_age_seconds > 30
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not reach the metadata store."

      # By default a store operation times out after 0.8 s.
      - alert: DoyenStoreSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(doyen_store_operation_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1 % of the store operations of {{ $labels.instance }} take over 250 ms."

      - alert: DoyenBinaryStoreUnavailable
        expr: max without (cause) (doyen_problem{cause="binary-store-unavailable"}) == 1 or doyen_binary_store_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not reach the binary store."

      # Probes and scrapes would dilute the ratio, and a server that is not ready has its own alert.
      - alert: DoyenRequestsFailing
        expr: |
          sum by (job) (rate(doyen_http_requests_total{operation!~"health|live|ready|metric.",code=~"5.."}[5m]))
            / sum by (job) (rate(doyen_http_requests_total{operation!~"health|live|ready|metric."}[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Over 5 % of the requests to {{ $labels.job }} get a 5xx status."

      - alert: DoyenContextRestartLoop
        expr: max by (job) (doyen_context_consecutive_restarts) >= 3
        labels: { severity: warning }
        annotations:
          summary: "A context of {{ $labels.job }} has restarted {{ $value }} times in a row."

      - alert: DoyenOverloaded
        expr: sum by (job, cause) (rate(doyen_overload_refusals_total[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} keeps refusing requests as overloaded ({{ $labels.cause }})."

      - alert: DoyenAdmissionSlow
        expr: avg_over_time(doyen_admission_delay_seconds[2m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Requests to {{ $labels.instance }} keep waiting for the metadata store."

      - alert: DoyenOperationsBacklog
        expr: max by (job) (doyen_open_context_operations_oldest_age_seconds) > 10
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Context operations in {{ $labels.job }} wait over 10 s for the singleton holder."

      - alert: DoyenStoreFilling
        expr: max by (job) (doyen_store_warnings) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A store of {{ $labels.job }} is running out of room; /readyz says which."

      - alert: DoyenQueueStalled
        expr: max by (job) (doyen_queue_oldest_age_seconds) > 900
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A job in {{ $labels.job }} has been queued for over 15 minutes."

      - alert: DoyenCallbacksGivenUp
        expr: sum by (job) (increase(doyen_callbacks_total{outcome="given-up"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has given up a callback."
