# Generated from packaging/helm/kvd by packaging/helm/manifests.sh.
# The StatefulSet's controller may not delete a ready pod while another is unready or stopping.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvd.pod-guard
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false", argocd.argoproj.io/sync-wave: "-1"}
spec:
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
    objectSelector:
      matchLabels:
        app.kubernetes.io/name: kvd
  matchConditions:
    - name: by-the-controller
      expression: request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller'
    # A pod that is down anyway may be replaced, so that a bad rollout can be corrected.
    - name: ready
      expression: oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    - name: same-statefulset
      expression: oldObject.metadata.ownerReferences.exists(o, params.metadata.?ownerReferences.orValue([]).exists(p, p.uid == o.uid))
  validations:
    - expression: >-
        !has(params.metadata.deletionTimestamp)
        && params.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
      messageExpression: "'waiting for ' + params.metadata.name + ', which is down'"
---
# Only the StatefulSet knows about missing pods, minReadySeconds and scaling down.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvd.statefulset-guard
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false", argocd.argoproj.io/sync-wave: "-1"}
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
    objectSelector:
      matchLabels:
        app.kubernetes.io/name: kvd
  matchConditions:
    - name: by-the-controller
      expression: request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller'
    # A pod that is down anyway may be replaced, so that a bad rollout can be corrected.
    - name: ready
      expression: oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    - name: same-statefulset
      expression: oldObject.metadata.ownerReferences.exists(o, o.uid == params.metadata.uid)
  validations:
    - expression: params.spec.replicas == 0 || int(oldObject.metadata.name.substring(size(params.metadata.name) + 1)) < params.spec.replicas
      message: this node is still a member; remove it with kvcli decommission, or restore the number of replicas
    - expression: params.status.?availableReplicas.orValue(0) >= params.spec.replicas
      message: waiting until all pods have been ready for minReadySeconds
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvd.pod-guard
  # Once the last binding for a kind is deleted, an API server may not see changes to objects of that
  # kind until it restarts: https://github.com/kubernetes/kubernetes/issues/130887.
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false", argocd.argoproj.io/sync-wave: "-1"}
spec:
  policyName: kvd.pod-guard
  validationActions: [Deny]
  paramRef:
    parameterNotFoundAction: Allow
    selector:
      matchLabels:
        app.kubernetes.io/name: kvd
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvd.statefulset-guard
  # Once the last binding for a kind is deleted, an API server may not see changes to objects of that
  # kind until it restarts: https://github.com/kubernetes/kubernetes/issues/130887.
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false", argocd.argoproj.io/sync-wave: "-1"}
spec:
  policyName: kvd.statefulset-guard
  validationActions: [Deny]
  paramRef:
    parameterNotFoundAction: Allow
    selector:
      matchLabels:
        app.kubernetes.io/name: kvd
