{{- $name := include "kvd.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
spec:
  serviceName: {{ $name }}-nodes
  # Decommission a node before you scale down, and keep at least three.
  replicas: {{ .Values.replicas }}
  # No node is ready without a majority, so the pods must start in parallel. The controller then
  # continues a rollout while a pod is down, which rollout-guard.yaml prevents.
  podManagementPolicy: Parallel
  # This gives DNS caches time to learn a pod's new address before the next pod stops.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- $scrape := ternary (dict) (dict "prometheus.io/scrape" "true" "prometheus.io/port" "7412") .Values.monitoring.podMonitor }}
      {{- with merge (dict) .Values.podAnnotations $scrape }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 45
      {{- with include "kvd.affinity" . | fromYaml }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.zones.required }}
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
      containers:
        - name: kvd
          {{- include "kvd.container" . | nindent 10 }}
          args:
            - start
            - --data=/data
            - {{ ternary "--certs=/certs" "--insecure" .Values.tls.enabled }}
            - --listen={{ if include "kvd.etcdOnly" . }}127.0.0.1{{ end }}:7411
            - --admin-listen=:7412
            - --advertise=$(POD_NAME).$(DOMAIN):7411
            {{- /* When one node grows to three, the new pods wait for it, so they cannot found a cluster. */}}
            {{- /* With a cluster ID, empty pods also look for survivors among all other pods. */}}
            {{- if gt (int .Values.replicas) 1 }}
            # The first three pods bootstrap the cluster and later pods join it, so this list never changes.
            - --join={{ $name }}-0.$(DOMAIN):7411,{{ $name }}-1.$(DOMAIN):7411,{{ $name }}-2.$(DOMAIN):7411{{ if .Values.clusterID }},$(DOMAIN):7411{{ end }}
            {{- else if include "kvd.etcdOnly" . }}
            # Only the first pod finds itself here, so a pod that kubectl scale adds cannot found a cluster.
            - --join=127.0.$(POD_INDEX).1:7411
            {{- else }}
            - --join={{ $name }}-0.$(DOMAIN):7411
            {{- end }}
            {{- with .Values.clusterID }}
            - --cluster-id={{ . }}
            {{- end }}
            # Keep this at three quarters of the container's limit.
            - --memory-limit={{ include "kvd.memoryLimit" . }}
            {{- if not .Values.tls.enabled }}
            - --http-hosts={{ $name }},{{ $name }}.$(POD_NAMESPACE),{{ $name }}.$(POD_NAMESPACE).svc,{{ $name }}.$(POD_NAMESPACE).svc.cluster.local
            {{- end }}
            {{- with int .Values.clusterVersionMax }}
            - --cluster-version-max={{ . }}
            {{- end }}
            {{- if .Values.zones.locality }}
            - --locality=zone=$(ZONE)
            {{- end }}
            {{- range .Values.zones.preferLeaders }}
            - --prefer-leaders=zone={{ . }}
            {{- end }}
            {{- if .Values.etcd.enabled }}
            - --etcd-listen=:2379
            {{- end }}
            {{- if .Values.etcd.passwordSecret }}
            - --etcd-anonymous=etcd
            - {{ print "--etcd-root-password-file=/etcd/" .Values.etcd.passwordKey | quote }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # This name resolves from every namespace, regardless of the cluster domain.
            - name: DOMAIN
              value: {{ $name }}-nodes.$(POD_NAMESPACE).svc
            {{- if include "kvd.etcdOnly" . }}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            {{- end }}
            {{- if .Values.zones.locality }}
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
          ports:
            - {name: kvd, containerPort: 7411}
            - {name: admin, containerPort: 7412}
            {{- if .Values.etcd.enabled }}
            - {name: etcd, containerPort: 2379}
            {{- end }}
          # /livez also succeeds while a node is waiting for the others or replaying its log.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: {{ quote .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            # kvcli restore needs temporary files.
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.enabled }}
            - {name: certs, mountPath: /certs, readOnly: true}
            {{- end }}
            {{- if .Values.etcd.passwordSecret }}
            - {name: etcd, mountPath: /etcd, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if .Values.tls.enabled }}
        {{- include "kvd.certsVolume" . | nindent 8 }}
        {{- end }}
        {{- with .Values.etcd.passwordSecret }}
        - name: etcd
          secret:
            secretName: {{ quote . }}
            defaultMode: 288 # 0440
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
