# This gives each pod the name under which nodes and clients reach it.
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
# This is the target for clients. They learn the nodes' own names from any ready node.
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
