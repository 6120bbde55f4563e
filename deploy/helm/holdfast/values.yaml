# No image is published. Build deploy/Dockerfile and push it to your registry.
image:
  repository: holdfast
  # If empty, the chart's appVersion. Give each build a tag of its own: under a reused
  # tag, members would change release whenever a pod happens to restart.
  tag: ""
  # If empty, Always for the tag "latest" and IfNotPresent for others.
  pullPolicy: ""
imagePullSecrets: []

# 1, 3, 5 or 7 at bootstrap. Changing it later does not change the membership: that
# takes "holdfast cluster add" and "holdfast cluster remove".
replicas: 3

# Before changing replicas, set this to the cluster's original size. Further pods then
# wait for "holdfast cluster add". 0 means the same as replicas.
initialReplicas: 0

# Original pods that lost their volume, such as holdfast-0. They join as new members.
# Also list the first pod after a restore, and once a single pod has grown into a cluster.
# It keeps its data, but never starts a second service on an empty volume.
replaced: []

tls:
  # Needs a Secret POD-tls for each pod, with the files of "holdfast cluster init".
  # Without TLS, anyone who can reach a pod can take over locks and replication.
  enabled: true
  operatorCertName: holdfast-operator

storage:
  size: 8Gi
  className: ""

# More flags for "holdfast serve", such as --max-sessions=200000.
extraArgs: []
# More of the server container's env, envFrom and volumeMounts, and of the pod's volumes.
extraEnv: []
extraEnvFrom: []
extraVolumeMounts: []
extraVolumes: []

# There is no CPU limit, because throttling delays lease renewals.
resources:
  requests:
    cpu: 500m
    memory: 512Mi

podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "7435"
nodeSelector: {}
tolerations: []
# If empty, members prefer different nodes.
affinity: {}
