# Alert rules for Prometheus. See docs/operate/monitoring.md.
#
# The labels job, namespace, cluster and app_kubernetes_io_name together identify a cluster. A target
# counts as a node if its job begins with kvd, if it has the pod label of the chart, or if it has
# served kvd's metrics in the last day.
groups:
  - name: kvd
    rules:
      - record: kvd:up
        expr: >-
          up{job=~"kvd.*"} or up{app_kubernetes_io_name=~"(.+-)?kvd"}
          or (up and on (job, namespace, cluster, pod, instance) last_over_time(kvd_build_info[1d]))
      # Targets disappear together with their pods, so this also looks at the recent past.
      - alert: KvdClusterDown
        expr: count by (job, namespace, cluster, app_kubernetes_io_name) (kvd:up or last_over_time(kvd_build_info[1d])) unless count by (job, namespace, cluster, app_kubernetes_io_name) (kvd:up == 1)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} responds. Start the nodes, or check the network path from Prometheus to them."}
      - alert: KvdNodeDown
        expr: kvd:up == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} does not respond to Prometheus. kvcli status shows whether the node is down or only cut off."}
      - alert: KvdLinkRelayed
        expr: kvd_peer_relay > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The link from node {{ $labels.from }} ({{ $labels.instance }}) to node {{ $labels.peer }} is broken, so node {{ $value }} relays the traffic. Requests still succeed. Check the network and the firewalls between these nodes."}
      # The peer must be running: another node reaches it, or Prometheus does. A dead node raises KvdNodeDown instead.
      - alert: KvdLinkDown
        expr: >-
          kvd_peer_up == 0 and on (job, namespace, cluster, app_kubernetes_io_name, peer)
          (kvd_peer_up == 1 or label_replace(count without (peer) (kvd_peer_relay), "peer", "$1", "from", "(.+)"))
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The link from {{ $labels.instance }} to node {{ $labels.peer }} is broken, and no node relays the traffic. Requests may fail. Check the network and the firewalls between these nodes."}
      - alert: KvdCoreLeaderless
        expr: count by (job, namespace, cluster, app_kubernetes_io_name) (kvd_build_info) unless count by (job, namespace, cluster, app_kubernetes_io_name) (kvd_partitions)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} leads the core, so nothing can be written. kvcli status names the nodes that are down and the links that are broken."}
      - alert: KvdPartitionsUnavailable
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_partitions{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} have no leader. See kvcli status."}
      - alert: KvdPartitionsUnderReplicated
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_partitions{state="under_replicated"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} lack a replica. See kvcli status."}
      - alert: KvdTransactionsUnresolved
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="unresolved transactions"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Transactions of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} remain unresolved and block their keys. See kvcli status and kvcli locks."}
      - alert: KvdClusterTimeWrong
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="cluster time"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The cluster time of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} disagrees with the clocks of its nodes. See kvcli status."}
      - alert: KvdWatchesStalled
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="stalled feeds"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Watches of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} are making no progress. See kvcli status."}
      - alert: KvdMajorityInOneDomain
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="failure domains"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Partitions of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} would not survive the loss of one failure domain, although a safer placement is possible. See kvcli status."}
      - alert: KvdHistoryLarge
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="history"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Old versions far outweigh the live data in a keyspace of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }}. See kvcli status."}
      - alert: KvdBacklog
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="backlogs"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Compactions, garbage collection, expiry or a rebuild in {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} cannot keep up. See kvcli status."}
      - alert: KvdOverloaded
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="overload"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A node of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} is overloaded, and refuses requests. See kvcli status and kvcli clients."}
      - alert: KvdAuditRecordsLost
        # The counter keeps the alert on if the node restarts.
        expr: kvd_audit_loss_recent > 0 or increase(kvd_audit_dropped_total[1h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "The audit log of {{ $labels.instance }} dropped records within the last hour, or may have lost some in a crash. Look for dropped and unclean in the log."}
      - alert: KvdWatchBehind
        expr: kvd_feed_lag_seconds > 300
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "A watch or backup that reads from {{ $labels.instance }} is {{ $value | humanizeDuration }} behind. Check its consumer."}
      - alert: KvdSnapshotHeld
        # This allows for a backup that takes several hours.
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_hold_age_seconds) > 6 * 3600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A snapshot, watch or backup has stopped garbage collection in {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} for {{ $value | humanizeDuration }}. Close it; kvcli status names its client."}
      - alert: KvdCertificateExpired
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="certificates"}) > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "A certificate of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} has expired. See kvcli status."}
      - alert: KvdQuotaReached
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="keyspaces"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A keyspace of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} has reached its quota and accepts only deletions. See kvcli status."}
      - alert: KvdDiskFull
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="disk space"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A disk of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} has no space for new data. See kvcli status."}
      - alert: KvdMemoryShort
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="memory"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Requests to {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} are waiting for memory or are being rejected. See kvcli status."}
      - alert: KvdBackupBehind
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_backup_age_seconds and kvd_backup_continuous == 1) > 120
        for: 3m
        labels: {severity: critical}
        annotations: {summary: "The continuous backup of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }} behind. See the log of kvcli backup --follow."}
      - alert: KvdBackupOld
        # This allows for a daily backup that takes two hours.
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_backup_age_seconds) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The newest backup of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }} old."}
      - alert: KvdUnhealthy
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort=~"nodes|foreign nodes|damaged replicas|repairs|troubles|links"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Nodes or replicas of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} need attention. See kvcli status."}
      - alert: KvdHistoryContradicted
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="contradicted history"}) > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "{{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} may have lost acknowledged writes that a stopped node still holds. See kvcli status."}
      - alert: KvdReplicasDiverged
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_problems{sort="diverged replicas"}) > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "Replicas of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} hold different data. See kvcli status."}
      - alert: KvdReplicaMismatchFound
        # A replica may be rebuilt between two scrapes, so this alert lasts for a day.
        expr: max by (job, namespace, cluster, app_kubernetes_io_name) (kvd_replica_mismatch_recent) > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "Replicas of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} differed within the last day, and may have returned wrong data. See kvcli events."}
      - alert: KvdReplicaDamaged
        expr: kvd_replicas_damaged > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} has lost or corrupted data. Replace the disk."}
      - alert: KvdDiskLow
        expr: kvd_disk_free_bytes / kvd_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Less than a tenth of the {{ $labels.directory }} disk of {{ $labels.instance }} is free."}
      - alert: KvdDiskSlow
        expr: histogram_quantile(0.99, rate(kvd_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Log syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)."}
      - alert: KvdRequestsSlow
        expr: histogram_quantile(0.99, rate(kvd_request_duration_seconds_bucket{request=~"get|commit|transaction|revise"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A {{ $labels.request }} on {{ $labels.instance }} takes {{ $value | humanizeDuration }} (p99). See kvcli slow."}
      - alert: KvdRequestsFail
        expr: sum by (job, namespace, cluster, app_kubernetes_io_name) (rate(kvd_requests_total{kind=~"unavailable|timeout|ambiguous|disk full|internal"}[5m])) / sum by (job, namespace, cluster, app_kubernetes_io_name) (rate(kvd_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of the requests to {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} fail."}
      - alert: KvdNodeFull
        expr: rate(kvd_requests_refused_total[5m]) > 0 or rate(kvd_connections_refused_total{reason="too_many"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is rejecting requests or connections. The errors name the limit that was reached."}
      - alert: KvdConnectionsRefused
        expr: rate(kvd_connections_refused_total{reason!="too_many"}[5m]) > 0.1
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} keeps refusing connections ({{ $labels.reason }}). Its log shows their source addresses."}
      - alert: KvdCertificateExpiresSoon
        expr: kvd_certificate_expires_seconds < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. See kvd cert --help."}
      - alert: KvdCertificateExpires
        expr: kvd_certificate_expires_seconds < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Renew the {{ $labels.certificate }} certificate of {{ $labels.instance }} now. Once it expires, new connections fail."}
      - alert: KvdLeadersFlap
        expr: sum by (job, namespace, cluster, app_kubernetes_io_name) (increase(kvd_leader_changes_total[15m])) > 4 * sum by (job, namespace, cluster, app_kubernetes_io_name) (kvd_leaders)
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Partitions of {{ or $labels.app_kubernetes_io_name $labels.cluster $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} keep changing leaders. The node logs give the reasons."}
      - alert: KvdWritesStall
        expr: rate(kvd_engine_write_stalls_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The storage engine of {{ $labels.instance }} cannot keep up with the writes."}
      - alert: KvdNodeRestarts
        expr: changes(process_start_time_seconds[30m]) > 2 and on (job, namespace, cluster, pod, instance) kvd:up
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} keeps restarting. See its log."}
