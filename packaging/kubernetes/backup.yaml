# Generated from packaging/helm/kvd by packaging/helm/manifests.sh.
# The continuous backup. It needs the secret "kvd-backup": see docs/operate/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kvd-backup
  labels:
    app.kubernetes.io/name: kvd-backup
spec:
  # Two followers may overlap during a rollout, which does no harm. On a server without conditional
  # writes, only one can run, so set the strategy to Recreate.
  replicas: 1
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%, maxUnavailable: 25%}}
  selector:
    matchLabels:
      app.kubernetes.io/name: kvd-backup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvd-backup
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
      containers:
        - name: backup
          image: "kvd:local"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          command: [/usr/local/bin/kvcli]
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: KVD_TARGET, value: "kvd.$(POD_NAMESPACE).svc:7411"}
            - {name: KVD_CERTS, value: /certs}
          volumeMounts:
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: tmp, mountPath: /tmp}
          args: [backup, --follow, $(BACKUP_DESTINATION), --keep, $(BACKUP_KEEP)]
          envFrom:
            - secretRef: {name: "kvd-backup"}
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 1Gi}
      volumes:
        - name: certs
          secret:
            secretName: "kvd-certs"
            defaultMode: 288 # 0440
        - {name: tmp, emptyDir: {}}
