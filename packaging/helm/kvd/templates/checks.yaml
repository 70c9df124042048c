{{- /* These are the rules that values.schema.json cannot explain. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" (include "kvd.name" .)) }}
{{- fail "the name must be a DNS label of at most 52 characters, or Kubernetes cannot create the pods: set fullnameOverride" }}
{{- end }}
{{- if eq (int .Values.replicas) 2 }}
{{- fail "two nodes survive no failure, and no rolling restart: set replicas to 1, or to 3 or more" }}
{{- end }}
{{- if and .Values.etcd.passwordSecret (not .Values.etcd.enabled) }}
{{- fail "etcd.passwordSecret protects only the etcd port: set etcd.enabled" }}
{{- end }}
{{- if and .Values.zones.preferLeaders (not .Values.zones.locality) }}
{{- fail "the nodes would not know their zones: set zones.locality, or remove zones.preferLeaders" }}
{{- end }}
{{- if and (include "kvd.etcdOnly" .) (or (gt (int .Values.replicas) 1) .Values.backup.enabled) }}
{{- fail "other nodes and backups need kvd's own port, which without TLS would bypass etcd's password: set tls.enabled, or run one node without backup.enabled" }}
{{- end }}
{{- if and (or .Values.tls.secret .Values.tls.issuerRef) (not .Values.tls.enabled) }}
{{- fail "the certificate would not be used: set tls.enabled, or remove tls.secret and tls.issuerRef" }}
{{- end }}
{{- if hasKey (.Values.podLabels | default dict) "app.kubernetes.io/name" }}
{{- fail "the label app.kubernetes.io/name selects the nodes: remove it from podLabels, or set fullnameOverride" }}
{{- end }}
