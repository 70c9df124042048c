# Generated from packaging/helm/kvd by packaging/helm/manifests.sh.
# This headless service gives each pod the DNS name that nodes and clients connect to.
apiVersion: v1
kind: Service
metadata:
  name: kvd-nodes
  labels:
    app.kubernetes.io/name: kvd
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kvd
  ports:
    - {name: kvd, port: 7411, targetPort: kvd}
    - {name: admin, port: 7412, targetPort: admin}
---
# Clients use this service as their target. Any ready node then tells them the names of all nodes.
apiVersion: v1
kind: Service
metadata:
  name: kvd
  labels:
    app.kubernetes.io/name: kvd
spec:
  selector:
    app.kubernetes.io/name: kvd
  ports:
    - {name: kvd, port: 7411, targetPort: kvd}
