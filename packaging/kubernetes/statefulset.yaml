# Generated from packaging/helm/kvd by packaging/helm/manifests.sh.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvd
  labels:
    app.kubernetes.io/name: kvd
spec:
  serviceName: kvd-nodes
  # Decommission a node before you scale down, and keep at least three.
  replicas: 3
  # No node is ready without a majority, so the pods must start in parallel. The controller then
  # continues a rollout while a pod is down, which rollout-guard.yaml prevents.
  podManagementPolicy: Parallel
  # This gives DNS caches time to learn a pod's new address before the next pod stops.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: kvd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvd
      annotations:
        prometheus.io/port: "7412"
        prometheus.io/scrape: "true"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 45
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: kvd
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvd
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvd
      containers:
        - name: kvd
          image: "kvd:local"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - start
            - --data=/data
            - --certs=/certs
            - --listen=:7411
            - --admin-listen=:7412
            - --advertise=$(POD_NAME).$(DOMAIN):7411
            # The first three pods bootstrap the cluster and later pods join it, so this list never changes.
            - --join=kvd-0.$(DOMAIN):7411,kvd-1.$(DOMAIN):7411,kvd-2.$(DOMAIN):7411
            # Keep this at three quarters of the container's limit.
            - --memory-limit=1536MiB
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # This name resolves from every namespace, regardless of the cluster domain.
            - name: DOMAIN
              value: kvd-nodes.$(POD_NAMESPACE).svc
          ports:
            - {name: kvd, containerPort: 7411}
            - {name: admin, containerPort: 7412}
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
            requests: {cpu: "500m", memory: 2Gi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            # kvcli restore needs temporary files.
            - {name: tmp, mountPath: /tmp}
            - {name: certs, mountPath: /certs, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: certs
          secret:
            secretName: "kvd-certs"
            defaultMode: 288 # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: "20Gi"}
