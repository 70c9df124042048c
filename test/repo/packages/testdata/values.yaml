# Values that take the optional branches of the chart's templates.
image: {repository: "registry.example:5000/kvd", tag: "1.0", pullPolicy: Always, pullSecrets: [{name: registry}]}
clusterVersionMax: 11
replicas: 5
cpu: 2
memory: 768Mi
storage: {size: 1Ti, className: fast}
tls: {secret: "123", issuerRef: {name: ca, kind: Issuer}, dnsNames: ["*.example"]}
etcd: {enabled: true, passwordSecret: "true", passwordKey: root}
zones: {required: true, locality: true}
backup: {enabled: true, secret: s3, soleWriter: true}
monitoring: {podMonitor: true, rules: true, dashboard: true, labels: {release: prometheus}}
extraArgs: ["--locality=a: b # c"]
podAnnotations: {note: "a: {{ b }}\nc"}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app.kubernetes.io/name: shop-kvd}}}
nodeSelector: {disk: ssd}
tolerations: [{key: database, operator: Exists}]
priorityClassName: high
podSecurityContext: {runAsUser: 1000680000, fsGroup: null}
podLabels: {team: "42"}
serviceAccountName: database
clusterID: "15234567890123456789"
