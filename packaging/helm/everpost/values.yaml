# Required: the image, in a registry to which you have pushed it.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Required: the first mail domain. A node's host name is the name of its pod in this domain.
domain: ""
# The administrator's account in that domain.
admin: admin

replicas: 3
# The DNS suffix of the Kubernetes cluster.
clusterDomain: cluster.local

# A Secret with the keys `cluster` (at least 32 characters) and `admin-password`. Without it, the chart generates one.
existingSecret: ""

storage:
  size: 20Gi
  # Empty for the default class. Everpost replicates by itself, so local disks are the best choice.
  className: ""

service:
  type: LoadBalancer
  annotations: {}

antiAffinity:
  # With false, pods share a machine when there are too few. That machine's failure then takes several copies.
  required: true
  topologyKey: kubernetes.io/hostname

resources:
  requests:
    cpu: 250m
    memory: 512Mi
nodeSelector: {}
tolerations: []

# Further variables, volumes and mounts of the pods, in the form of Kubernetes.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
