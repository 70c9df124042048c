# The values of the chart. docs/operate/kubernetes.md has the procedures.

# The name of the StatefulSet and of the clients' Service. It cannot change later. The default is
# RELEASE-kvd, or the release's name if that is kvd or ends in -kvd.
fullnameOverride: ""

image:
  repository: kvd
  tag: "" # defaults to the chart's appVersion
  pullPolicy: ""
  pullSecrets: [] # like {name: registry}
# Holds the cluster at this version, so that it can return to the previous image. Set it together
# with the new image, and reset it together with the old one. 0 lets the version advance.
clusterVersionMax: 0

# The number of nodes: one, or at least three.
replicas: 3
# The cluster_id that kvcli status prints, in quotes or with --set-string. Set it once the cluster
# runs. Pods with empty volumes then join only that cluster, and never found a new one.
clusterID: ""
# Let several nodes run on one machine, as kind or minikube require. The loss of that machine can
# then stop the cluster or lose data. Otherwise a pod is pending until it has a machine of its own.
sharedMachines: false
# The CPU request of a node.
cpu: 500m
# The memory request and limit of a node, in Mi or Gi. --memory-limit is three quarters of it.
memory: 2Gi
# Kubernetes refuses to change these in an existing StatefulSet.
storage:
  size: 20Gi
  className: ""

tls:
  # Without TLS, everybody who reaches a pod has full access, unless etcd.passwordSecret is set.
  enabled: true
  # The secret with ca.crt, tls.crt and tls.key of a node. The default is NAME-certs.
  secret: ""
  # A cert-manager issuer that fills the secret, like {name: kvd-ca, kind: Issuer}. It must provide
  # ca.crt, and must serve only this cluster.
  issuerRef: {}
  # Further names in that certificate. It always has those of the Services and pods.
  dnsNames: []

etcd:
  # Serve etcd's API on port 2379.
  enabled: false
  # The secret with the first password of etcd's user root. Clients then need no certificate.
  passwordSecret: ""
  passwordKey: password

zones:
  # Leave a pod pending rather than spread the pods unevenly across zones.
  required: false
  # Set --locality from the pod's label topology.kubernetes.io/zone, which Kubernetes adds from
  # version 1.35. A pod without it does not start. This matters with more than three nodes.
  locality: false
  # The zones in which all leaders belong, best first. This needs locality.
  preferLeaders: []

backup:
  enabled: false
  # The secret with the variables of packaging/systemd/backup.env. The default is NAME-backup.
  secret: ""
  # Set this for an S3 server without conditional writes.
  soleWriter: false

# The rules and the dashboard cover all clusters, so enable them in only one release.
monitoring:
  podMonitor: false # for the Prometheus operator; replaces the pods' scrape annotations
  rules: false # a PrometheusRule with the alerts
  dashboard: false # a ConfigMap for Grafana's sidecar
  labels: {} # for these three objects

rolloutGuard:
  # Admission policies that pause a rollout while a pod is down. They need Kubernetes 1.30 and the
  # right to create cluster-wide objects. A single node has none.
  enabled: true
  # Guard the clusters of this name in all namespaces, as the plain manifests must.
  allNamespaces: false
# This gives DNS caches time to learn a pod's new address before the next pod stops.
minReadySeconds: 30

# These apply to the nodes' pods.
extraArgs: []
podAnnotations: {}
affinity: {}
# These also apply to the pods of the backup and of the job that scales down.
podLabels: {}
# An existing service account, such as one with a role for S3. Its API token is not mounted.
serviceAccountName: ""
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
