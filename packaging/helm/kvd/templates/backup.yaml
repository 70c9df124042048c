{{- $name := include "kvd.name" . -}}
{{- $secret := .Values.backup.secret | default (print $name "-backup") | quote -}}
{{- if .Values.backup.enabled -}}
# The continuous backup. It needs the secret {{ $secret }}: see docs/operate/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
  labels:
    app.kubernetes.io/name: {{ $name }}-backup
spec:
  # Two followers may overlap during a rollout, which does no harm. On a server without conditional
  # writes, only one can run, so set the strategy to Recreate.
  replicas: 1
  {{- if .Values.backup.soleWriter }}
  strategy: {type: Recreate}
  {{- else }}
  {{- /* Unless the defaults are stated, a server-side apply cannot remove them for Recreate. */}}
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%, maxUnavailable: 25%}}
  {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}-backup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-backup
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      containers:
        - name: backup
          {{- include "kvd.client" . | nindent 10 }}
          args: [backup, --follow, $(BACKUP_DESTINATION), --keep, $(BACKUP_KEEP){{ if .Values.backup.soleWriter }}, --sole-writer{{ end }}]
          envFrom:
            - secretRef: {name: {{ $secret }}}
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 1Gi}
      {{- include "kvd.clientVolumes" . | nindent 6 }}
{{- end }}
