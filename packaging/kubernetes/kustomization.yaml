# Three nodes with TLS. They need the secret kvd-certs: see docs/operate/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  # This needs Kubernetes 1.30, and the right to create cluster-wide objects.
  - rollout-guard.yaml
  - services.yaml
  - statefulset.yaml
  - disruptionbudget.yaml
  # Enable this once the secret kvd-backup exists.
  # - backup.yaml
images:
  # Set this to the image that you built from packaging/Containerfile.
  - name: kvd
    newName: kvd
    newTag: local
# Enable this to let nodes share a machine, whose loss can then stop the cluster or lose data.
# patches:
#   - target: {kind: StatefulSet}
#     patch: '[{"op": "remove", "path": "/spec/template/spec/affinity"}]'
