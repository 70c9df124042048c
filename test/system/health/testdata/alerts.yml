# Tests of the shipped alert rules, for promtool test rules.
rule_files: [../../../../docs/monitoring/alerts.yml]
tests:
  - name: the nodes of a job were never up
    interval: 1m
    input_series:
      - {series: 'up{job="kvd",instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing",severity="critical"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="KvdClusterDown"}', value: 1}
  - name: one node of two is down
    interval: 1m
    input_series:
      - {series: 'up{job="kvd",instance="a"}', values: '1x10'}
      - {series: 'kvd_build_info{job="kvd",instance="a"}', values: '1x10'}
      - {series: 'kvd_partitions{job="kvd",instance="a",state="all"}', values: '1x10'}
      - {series: 'up{job="kvd",instance="b"}', values: '1 0x10'}
      - {series: 'kvd_build_info{job="kvd",instance="b"}', values: '1 stale'}
      - {series: 'kvd_partitions{job="kvd",instance="b",state="all"}', values: '1 stale'}
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing",severity="critical"})'
        eval_time: 5m
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertstate="firing",alertname="KvdNodeDown"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{instance="b"}', value: 1}
  - name: the pods of the manifests are down in one namespace of two
    interval: 1m
    input_series:
      - {series: 'up{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="up",instance="a"}', values: '1x10'}
      - {series: 'kvd_build_info{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="up",instance="a"}', values: '1x10'}
      - {series: 'kvd_partitions{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="up",instance="a",state="all"}', values: '1x10'}
      - {series: 'up{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="down",instance="b"}', values: '1 0x10'}
      - {series: 'kvd_build_info{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="down",instance="b"}', values: '1 stale'}
      - {series: 'kvd_partitions{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="down",instance="b",state="all"}', values: '1 stale'}
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing",severity="critical"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="KvdClusterDown",namespace="down"}', value: 1}
      - expr: 'count by (instance) (ALERTS{alertstate="firing",alertname="KvdNodeDown"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{instance="b"}', value: 1}
  - name: the pods are gone, and their targets with them
    interval: 1m
    input_series:
      - {series: 'up{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="gone",instance="a"}', values: '1 stale'}
      - {series: 'kvd_build_info{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="gone",instance="a"}', values: '1 stale'}
      - {series: 'kvd_partitions{job="kubernetes-pods",app_kubernetes_io_name="kvd",namespace="gone",instance="a",state="all"}', values: '1 stale'}
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing",severity="critical"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KvdClusterDown",namespace="gone"}', value: 1}
  - name: a job of any name also scrapes other programs
    interval: 1m
    input_series:
      - {series: 'up{job="all",instance="a"}', values: '1 0x10'}
      - {series: 'kvd_build_info{job="all",instance="a"}', values: '1 stale'}
      - {series: 'kvd_partitions{job="all",instance="a",state="all"}', values: '1 stale'}
      - {series: 'up{job="all",instance="web"}', values: '1x10'}
      - {series: 'up{job="all",instance="mail"}', values: '0x10'}
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertstate="firing",severity="critical"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="KvdClusterDown"}', value: 1}
      - expr: 'count by (instance) (ALERTS{alertstate="firing",alertname="KvdNodeDown"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
  - name: each sort of problem has its alert
    interval: 1m
    input_series:
      - {series: 'kvd_problems{job="unresolved transactions",sort="unresolved transactions"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="cluster time",sort="cluster time"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="stalled feeds",sort="stalled feeds"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="failure domains",sort="failure domains"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="history",sort="history"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="certificates",sort="certificates"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="keyspaces",sort="keyspaces"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="nodes",sort="nodes"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="disk space",sort="disk space"}', values: '0x5 1x40'}
      - {series: 'kvd_problems{job="memory",sort="memory"}', values: '0x5 1x40'}
    promql_expr_test:
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: []
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KvdTransactionsUnresolved",job="unresolved transactions"}', value: 1}
          - {labels: '{alertname="KvdClusterTimeWrong",job="cluster time"}', value: 1}
          - {labels: '{alertname="KvdWatchesStalled",job="stalled feeds"}', value: 1}
          - {labels: '{alertname="KvdMajorityInOneDomain",job="failure domains"}', value: 1}
          - {labels: '{alertname="KvdHistoryLarge",job="history"}', value: 1}
          - {labels: '{alertname="KvdCertificateExpired",job="certificates"}', value: 1}
          - {labels: '{alertname="KvdQuotaReached",job="keyspaces"}', value: 1}
          - {labels: '{alertname="KvdDiskFull",job="disk space"}', value: 1}
          - {labels: '{alertname="KvdMemoryShort",job="memory"}', value: 1}
          - {labels: '{alertname="KvdUnhealthy",job="nodes"}', value: 1}
  - name: backups
    interval: 1m
    input_series:
      - {series: 'kvd_backup_age_seconds{job="following"}', values: '2x40'}
      - {series: 'kvd_backup_continuous{job="following"}', values: '1x40'}
      - {series: 'kvd_backup_age_seconds{job="stopped"}', values: '0+60x40'}
      - {series: 'kvd_backup_continuous{job="stopped"}', values: '1x40'}
      - {series: 'kvd_backup_age_seconds{job="daily"}', values: '80000+60x40'}
      - {series: 'kvd_backup_continuous{job="daily"}', values: '0x40'}
      - {series: 'kvd_backup_age_seconds{job="missed"}', values: '93000+60x40'}
      - {series: 'kvd_backup_continuous{job="missed"}', values: '0x40'}
    promql_expr_test:
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KvdBackupBehind",job="stopped"}', value: 1}
          - {labels: '{alertname="KvdBackupOld",job="missed"}', value: 1}
  - name: a healthy cluster does not hide others that differ only in cluster
    interval: 1m
    input_series:
      - {series: 'up{job="all",namespace="db",cluster="well",instance="well"}', values: '1x10'}
      - {series: 'kvd_build_info{job="all",namespace="db",cluster="well",instance="well"}', values: '1x10'}
      - {series: 'kvd_partitions{job="all",namespace="db",cluster="well",instance="well"}', values: '1x10'}
      - {series: 'up{job="all",namespace="db",cluster="leaderless",instance="leaderless"}', values: '1x10'}
      - {series: 'kvd_build_info{job="all",namespace="db",cluster="leaderless",instance="leaderless"}', values: '1x10'}
      - {series: 'kvd_build_info{job="all",namespace="db",cluster="gone",instance="gone"}', values: '1 stale'}
    alert_rule_test:
      - alertname: KvdClusterDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: all, namespace: db, cluster: gone}
            exp_annotations: {summary: "No node of gone in db responds. Start the nodes, or check the network path from Prometheus to them."}
      - alertname: KvdCoreLeaderless
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: all, namespace: db, cluster: leaderless}
            exp_annotations: {summary: "No node of leaderless in db leads the core, so nothing can be written. kvcli status names the nodes that are down and the links that are broken."}
  - name: a healthy cluster does not hide others that differ only in app_kubernetes_io_name
    interval: 1m
    input_series:
      - {series: 'up{job="all",namespace="db",app_kubernetes_io_name="well",instance="well"}', values: '1x10'}
      - {series: 'kvd_build_info{job="all",namespace="db",app_kubernetes_io_name="well",instance="well"}', values: '1x10'}
      - {series: 'kvd_partitions{job="all",namespace="db",app_kubernetes_io_name="well",instance="well"}', values: '1x10'}
      - {series: 'up{job="all",namespace="db",app_kubernetes_io_name="leaderless",instance="leaderless"}', values: '1x10'}
      - {series: 'kvd_build_info{job="all",namespace="db",app_kubernetes_io_name="leaderless",instance="leaderless"}', values: '1x10'}
      - {series: 'kvd_build_info{job="all",namespace="db",app_kubernetes_io_name="gone",instance="gone"}', values: '1 stale'}
    alert_rule_test:
      - alertname: KvdClusterDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: all, namespace: db, app_kubernetes_io_name: gone}
            exp_annotations: {summary: "No node of gone in db responds. Start the nodes, or check the network path from Prometheus to them."}
      - alertname: KvdCoreLeaderless
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: all, namespace: db, app_kubernetes_io_name: leaderless}
            exp_annotations: {summary: "No node of leaderless in db leads the core, so nothing can be written. kvcli status names the nodes that are down and the links that are broken."}
  - name: broken links are named, but not the links to a dead node
    interval: 1m
    input_series:
      - {series: 'kvd_peer_up{job="kvd",cluster="relayed",instance="n1",peer="2"}', values: '1x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="relayed",instance="n1",peer="2",from="1"}', values: '3x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="relayed",instance="n1",peer="3"}', values: '1x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="relayed",instance="n1",peer="3",from="1"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="dead",instance="n1",peer="3"}', values: '0x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="dead",instance="n1",peer="3",from="1"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="dead",instance="n2",peer="3"}', values: '0x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="dead",instance="n2",peer="3",from="2"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="dead",instance="n1",peer="2"}', values: '1x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="dead",instance="n1",peer="2",from="1"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="scraped",instance="n1",peer="2"}', values: '0x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="scraped",instance="n1",peer="2",from="1"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="scraped",instance="n2",peer="1"}', values: '1x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="scraped",instance="n2",peer="1",from="2"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="scraped",instance="n2",peer="3"}', values: '1x10'}
      - {series: 'kvd_peer_relay{job="kvd",cluster="scraped",instance="n2",peer="3",from="2"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="older",instance="n1",peer="3"}', values: '0x10'}
      - {series: 'kvd_peer_up{job="kvd",cluster="older",instance="n2",peer="3"}', values: '1x10'}
    alert_rule_test:
      - alertname: KvdLinkRelayed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: kvd, cluster: relayed, instance: n1, from: "1", peer: "2"}
            exp_annotations: {summary: "The link from node 1 (n1) to node 2 is broken, so node 3 relays the traffic. Requests still succeed. Check the network and the firewalls between these nodes."}
      - alertname: KvdLinkDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: kvd, cluster: scraped, instance: n1, peer: "2"}
            exp_annotations: {summary: "The link from n1 to node 2 is broken, and no node relays the traffic. Requests may fail. Check the network and the firewalls between these nodes."}
          - exp_labels: {severity: critical, job: kvd, cluster: older, instance: n1, peer: "3"}
            exp_annotations: {summary: "The link from n1 to node 3 is broken, and no node relays the traffic. Requests may fail. Check the network and the firewalls between these nodes."}
