# Generated from packaging/helm/kvd by packaging/helm/manifests.sh.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvd
  labels:
    app.kubernetes.io/name: kvd
  # Argo CD cannot refuse a change to one replica, and the nodes that remain still need this budget.
  annotations: {argocd.argoproj.io/sync-options: Prune=false}
spec:
  # A partition has three replicas, regardless of the number of nodes.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvd
