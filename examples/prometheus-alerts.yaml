# Alert rules for brokers that Prometheus scrapes as the job "tidings". Add this file to
# `rule_files` in prometheus.yml. docs/guides/troubleshooting.md has the remedies.
groups:
  - name: tidings
    rules:
      - alert: TidingsDown
        expr: up{job="tidings"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond."

      - alert: TidingsRefusesRecords
        expr: >-
          increase(tidings_produce_errors_total{error=~"KAFKA_STORAGE_ERROR|REQUEST_TIMED_OUT"}[2m]) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses records with {{ $labels.error }}. Its log has the cause."

      - alert: TidingsAppendStalled
        expr: tidings_append_wait_seconds > 10
        labels: {severity: critical}
        annotations:
          summary: "The disk or order store of {{ $labels.instance }} does not confirm writes."

      - alert: TidingsRecordsLost
        expr: increase(tidings_read_failures_total{reason="lost"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found missing or damaged records. Run tidings verify."

      - alert: TidingsReadsFail
        expr: increase(tidings_read_failures_total{reason="unavailable"}[2m]) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read records from its stores."

      # A healthy object store refuses a few requests too, and they are retried.
      - alert: TidingsStoreCallsFail
        expr: >-
          increase(tidings_store_call_failures_total[2m]) > 0
          unless increase(tidings_store_call_failures_total[2m])
            < 0.2 * increase(tidings_store_call_duration_seconds_count[2m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.call }} in the {{ $labels.store }} store keeps failing on {{ $labels.instance }}."

      - alert: TidingsHeartbeatStalled
        expr: tidings_beat_age_seconds > 30
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the order store."

      - alert: TidingsDiskNearlyFull
        expr: tidings_disk_free_bytes / tidings_disk_size_bytes < 0.1 or tidings_disk_free_bytes < 128 * 2^20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk or etcd quota of {{ $labels.instance }} is nearly full. Records are refused below 64 MiB."

      - alert: TidingsStoreFull
        expr: increase(tidings_store_full_errors_total[2m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.store }} store of {{ $labels.instance }} is full, and refuses writes."

      - alert: TidingsRefusesConnections
        expr: increase(tidings_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has reached its limit {{ $labels.limit }}."

      - alert: TidingsCertificateExpires
        expr: tidings_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within two weeks."

      # All brokers of a cluster report the following metrics, so these rules combine them.
      - alert: TidingsJournalGrows
        expr: min by (job) (tidings_unwritten_pages) > 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Records pile up in the order store, because the blob store does not take them."

      - alert: TidingsTransactionOpen
        expr: max by (job) (tidings_transaction_age_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "A transaction has blocked read_committed consumers for ten minutes."

      - alert: TidingsGroupBeyondEnd
        expr: max by (job, group, topic) (tidings_group_beyond_end_records) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} will skip records of {{ $labels.topic }}. Reset its offsets."

      - alert: TidingsGroupBehind
        expr: sum by (job, group) (max by (job, group, topic, partition) (tidings_group_lag_records)) > 100000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} is {{ $value }} records behind."

      # A running job counts too, so set this above the duration of your longest job.
      - alert: TidingsJobsWait
        expr: max by (job, group, topic) (tidings_share_oldest_unfinished_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "A job of {{ $labels.topic }} is unfinished in {{ $labels.group }} after 15 minutes."

      - alert: TidingsJobsRepeat
        expr: >-
          sum by (job, group) (increase(tidings_share_expired_records_total[10m])) > 0
          or sum by (job, group) (increase(tidings_share_abandoned_records_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} runs jobs again, because locks expire or workers die."

      - alert: TidingsJobsFail
        expr: >-
          sum by (job, group) (increase(tidings_share_rejected_records_total[10m])) > 0
          or sum by (job, group) (increase(tidings_share_exhausted_records_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} has rejected jobs, or given them up at the delivery limit."

      - alert: TidingsJobsDeleted
        expr: sum by (job, group) (increase(tidings_share_deleted_records_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Unfinished jobs of {{ $labels.group }} were deleted. Set retention.share.groups."

      - alert: TidingsLettersWait
        expr: sum by (job, group) (tidings_share_failed_records) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The dead letters of {{ $labels.group }} cannot be written. The logs say why."

      # A queue's letters are purged once they have been sent back or discarded.
      - alert: TidingsDeadLetters
        expr: max by (job, topic) (tidings_share_dead_letters) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} has dead letters. Send them back, or discard them."

      - alert: TidingsTableBehind
        expr: max by (job, topic) (tidings_table_lag_seconds) > 3600
        labels: {severity: warning}
        annotations:
          summary: "The table of {{ $labels.topic }} is an hour behind."

      - alert: TidingsTableValuesDoNotFit
        expr: max by (job, topic) (tidings_table_raw_rows) > 0
        labels: {severity: warning}
        annotations:
          summary: "The table of {{ $labels.topic }} has values only in raw. Correct its types."

      - alert: TidingsTableWritesFail
        expr: sum by (job) (increase(tidings_table_failures_total[5m])) > 0
        for: 8m
        labels: {severity: warning}
        annotations:
          summary: "A table cannot be written. The brokers' logs name it."
