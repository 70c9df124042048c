# Runs kvd recover on the volume of a stopped node: see docs/operate/kubernetes.md.
apiVersion: v1
kind: Pod
metadata:
  name: kvd-recover
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  # This must match the nodes' pods.
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: recover
      # Set this to the nodes' image.
      image: kvd:local
      # The pod only prints the report, and fails, until you add --confirm=ID.
      args: [recover, --data=/data, --certs=/certs]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: certs, mountPath: /certs, readOnly: true}
  volumes:
    # Set this to the survivor's claim.
    - name: data
      persistentVolumeClaim: {claimName: data-kvd-0}
    # Without TLS, remove this volume, its mount and --certs.
    - name: certs
      secret:
        secretName: kvd-certs
        defaultMode: 288 # 0440
