# A cluster of three nodes, a topic and a user, for the operator (docs/kubernetes.md).
apiVersion: ottla.io/v1alpha1
kind: OttlaCluster
metadata:
  name: demo
spec:
  version: "0.5.0"
  pools:
    - name: nodes
      replicas: 3
      storage:
        size: 10Gi
---
apiVersion: ottla.io/v1alpha1
kind: OttlaTopic
metadata:
  name: orders
spec:
  cluster: demo
  partitions: 12
  config:
    retention.ms: "604800000"
---
apiVersion: ottla.io/v1alpha1
kind: OttlaUser
metadata:
  name: shop
spec:
  cluster: demo
  permissions:
    - resource: topic
      name: orders
      operations: [read, write]
    - resource: group
      name: shop-
      prefixed: true
      operations: [read]
