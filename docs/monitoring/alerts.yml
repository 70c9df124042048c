# Alert rules for Prometheus. One job is one cluster, and its name begins with kvd. See ../monitoring.md.
groups:
  - name: kvd
    rules:
      - alert: KvdNodeDown
        expr: up{job=~"kvd.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} does not answer. Start it, or replace it."}
      - alert: KvdCoreLeaderless
        expr: count by (job) (kvd_build_info) unless count by (job) (kvd_partitions)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node of {{ $labels.job }} leads the core, so nothing can be written. Start the nodes that are down."}
      - alert: KvdPartitionsUnavailable
        expr: max by (job) (kvd_partitions{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions of {{ $labels.job }} have no leader. See kvcli status."}
      - alert: KvdPartitionsUnderReplicated
        expr: max by (job) (kvd_partitions{state="under_replicated"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions of {{ $labels.job }} lack a replica. See kvcli status."}
      - alert: KvdReplicaDamaged
        expr: kvd_replicas_damaged > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} has lost or changed data. Replace it."}
      - alert: KvdDiskLow
        expr: kvd_disk_free_bytes / kvd_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Less than a tenth of the {{ $labels.directory }} disk of {{ $labels.instance }} is free."}
      - alert: KvdDiskSlow
        expr: histogram_quantile(0.99, rate(kvd_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Syncs of the log on {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)."}
      - alert: KvdRequestsSlow
        expr: histogram_quantile(0.99, rate(kvd_request_duration_seconds_bucket{request=~"get|commit|transaction|revise"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A {{ $labels.request }} on {{ $labels.instance }} takes {{ $value | humanizeDuration }} (p99). See kvcli slow."}
      - alert: KvdRequestsFail
        expr: sum by (job) (rate(kvd_requests_total{kind=~"unavailable|timeout|ambiguous|disk full|internal"}[5m])) / sum by (job) (rate(kvd_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail."}
      - alert: KvdNodeFull
        expr: rate(kvd_requests_refused_total[5m]) > 0 or rate(kvd_connections_refused_total{reason="too_many"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} turns requests or connections away. Their errors name the limit."}
      - alert: KvdConnectionsRefused
        expr: rate(kvd_connections_refused_total{reason!="too_many"}[5m]) > 0.1
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} goes on refusing connections ({{ $labels.reason }}). Its log says from where."}
      - alert: KvdCertificateExpiresSoon
        expr: kvd_certificate_expires_seconds < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. See kvd cert --help."}
      - alert: KvdCertificateExpires
        expr: kvd_certificate_expires_seconds < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Renew the {{ $labels.certificate }} certificate of {{ $labels.instance }} now: once it has expired, no connection opens."}
      - alert: KvdLeadersFlap
        expr: sum by (job) (increase(kvd_leader_changes_total[15m])) > 4 * sum by (job) (kvd_leaders)
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Partitions of {{ $labels.job }} change their leaders again and again. The logs say why."}
      - alert: KvdWritesStall
        expr: rate(kvd_engine_write_stalls_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The engine of {{ $labels.instance }} cannot keep up with the writes."}
      - alert: KvdNodeRestarts
        expr: changes(process_start_time_seconds{job=~"kvd.*"}[30m]) > 2
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} starts again and again. See its log."}
