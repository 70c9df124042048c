{{- $name := include "kvd.name" . -}}
{{- if gt (int .Values.replicas) 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
  # Argo CD cannot refuse a change to one replica, and the nodes that remain still need this budget.
  annotations: {argocd.argoproj.io/sync-options: Prune=false}
spec:
  # A partition has three replicas, regardless of the number of nodes.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
{{- end }}
