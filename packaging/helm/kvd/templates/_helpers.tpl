{{/*
The name is also the only label that selects the nodes. A selector cannot change, and this is the
one that the manifests of release 0.3.0 have.
*/}}
{{- define "kvd.name" -}}
{{- $named := hasSuffix (print "-" .Chart.Name) (print "-" .Release.Name) -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-" .Chart.Name) $named) -}}
{{- end -}}

{{- define "kvd.certs" -}}
{{- .Values.tls.secret | default (print (include "kvd.name" .) "-certs") | quote -}}
{{- end -}}

{{/* Not empty if kvd's own port must stay on loopback, because it would bypass etcd's password. */}}
{{- define "kvd.etcdOnly" -}}
{{- if and .Values.etcd.passwordSecret (not .Values.tls.enabled) }}true{{ end -}}
{{- end -}}

{{- define "kvd.memoryLimit" -}}
{{- $mebibytes := mul (regexFind "[0-9]+" .Values.memory) (ternary 1024 1 (hasSuffix "Gi" .Values.memory)) -}}
{{- div (mul $mebibytes 3) 4 }}MiB
{{- end -}}

{{/*
The given affinity, plus a rule that allows one node per machine. Any two nodes may be the majority
of a partition. A spread constraint is not enough, because it does not count a drained machine.
*/}}
{{- define "kvd.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if not .Values.sharedMachines -}}
{{- $anti := $affinity.podAntiAffinity | default dict -}}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $nodes := dict "matchLabels" (dict "app.kubernetes.io/name" (include "kvd.name" .)) -}}
{{- $rules := append (get $anti $required | default list) (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $nodes) -}}
{{- $_ := set $affinity "podAntiAffinity" (set $anti $required $rules) -}}
{{- end -}}
{{- toYaml $affinity -}}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "kvd.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
{{- $fields := dict "securityContext" .Values.podSecurityContext "imagePullSecrets" .Values.image.pullSecrets }}
{{- range $field, $value := merge $fields (pick .Values "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName") }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "kvd.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ quote . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{- define "kvd.certsVolume" -}}
- name: certs
  secret:
    secretName: {{ include "kvd.certs" . }}
    defaultMode: 288 # 0440
{{- end -}}

{{/* A container that runs kvcli as an admin. Its pod needs kvd.clientVolumes. */}}
{{- define "kvd.client" -}}
{{ include "kvd.container" . }}
command: [/usr/local/bin/kvcli]
env:
  - name: POD_NAMESPACE
    valueFrom:
      fieldRef: {fieldPath: metadata.namespace}
  - {name: KVD_TARGET, value: "{{ include "kvd.name" . }}.$(POD_NAMESPACE).svc:7411"}
  {{- if .Values.tls.enabled }}
  - {name: KVD_CERTS, value: /certs}
  {{- end }}
volumeMounts:
  {{- if .Values.tls.enabled }}
  - {name: certs, mountPath: /certs, readOnly: true}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
{{- end -}}

{{- define "kvd.clientVolumes" -}}
volumes:
  {{- if .Values.tls.enabled }}
  {{- include "kvd.certsVolume" . | nindent 2 }}
  {{- end }}
  - {name: tmp, emptyDir: {}}
{{- end -}}
