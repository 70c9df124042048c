{{- /*
This job exists only in an upgrade that removes nodes, so it cannot block an installation, or an
upgrade that repairs a cluster.
*/ -}}
{{- $name := include "kvd.name" . -}}
{{- $wanted := int .Values.replicas -}}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int -}}
{{- $leaving := list -}}
{{- $ready := list -}}
{{- range $ordinal := untilStep $wanted (int (max ($current | default (add1 $wanted)) 3)) 1 -}}
  {{- /* A pod that never had a volume has not joined. */ -}}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) -}}
  {{- if dig "spec" "volumeName" "" $claim }}{{ $leaving = prepend $leaving . }}{{ end -}}
  {{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "status" "conditions" list -}}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = append $ready $ordinal }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if $leaving -}}
{{- /* If the growth from one node did succeed, the cluster keeps its replicas, and the job fails. */ -}}
{{- $growthFailed := and (gt $current 1) (lt (len $ready) 2) (not (include "kvd.etcdOnly" .)) -}}
{{- if and (lt $wanted 3) (not $growthFailed) -}}
{{- fail "there are volumes of several nodes, and a cluster cannot shrink below three: keep replicas at 3, restore a backup into a release with another name, or delete the claims that an undone scale-up has left" -}}
{{- else if not $current -}}
{{- fail (printf "the claim data-%s-%d belongs to a node that would not start: set replicas to the former number, or delete the claim if its node was decommissioned" $name $wanted) -}}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-scale-down
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      restartPolicy: Never
      # Init containers run one at a time.
      initContainers:
      {{- range $leaving }}
      {{- if eq . (last $leaving) }}
      containers:
      {{- end }}
        - name: decommission-{{ . }}
          {{- include "kvd.client" $ | nindent 10 }}
          {{- /* A pod that is not ready may never have joined. */}}
          args: [decommission, {{ if not (has . $ready) }}--if-exists, {{ end }}"{{ $name }}-{{ . }}.{{ $name }}-nodes.$(POD_NAMESPACE).svc:7411"]
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 128Mi}
      {{- end }}
      {{- include "kvd.clientVolumes" . | nindent 6 }}
{{- end }}
