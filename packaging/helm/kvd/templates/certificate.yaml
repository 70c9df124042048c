{{- $name := include "kvd.name" . -}}
{{- if .Values.tls.issuerRef -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
spec:
  secretName: {{ include "kvd.certs" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: kvd-node
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA}
  # A certificate of a year is renewed long before the alert for its last 30 days.
  duration: 8760h0m0s
  # Clients reach a forwarded port by a loopback name.
  ipAddresses: [127.0.0.1, "::1"]
  dnsNames:
    - localhost
    - kvd-node
    - {{ $name }}
    {{- range list "" ".svc" ".svc.cluster.local" }}
    - {{ $name }}.{{ $.Release.Namespace }}{{ . }}
    - "*.{{ $name }}-nodes.{{ $.Release.Namespace }}{{ . }}"
    {{- end }}
    {{- range .Values.tls.dnsNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
