# The operator's image.
image:
  repository: ottla-operator
  # By default the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
# Only for the operator. Nodes use spec.imagePullSecrets of their OttlaCluster.
imagePullSecrets: []

# The repository of the nodes' images. A cluster's version is their tag.
nodeRepository: ottla

# Whether the operator manages clusters in all namespaces, or only in its own.
allNamespaces: false

# Whether the chart has the definitions of the custom resources. They stay when it is removed.
crds: true

# Levels of the log, such as debug or info,ottla_operator=debug.
log: info,kube_runtime=warn

resources:
  requests:
    cpu: 20m
    memory: 64Mi
  limits:
    memory: 256Mi

nodeSelector: {}
tolerations: []
affinity: {}
