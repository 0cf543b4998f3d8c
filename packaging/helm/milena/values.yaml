# The default image is not published, and is never pulled. Build it with `cargo xtask dist`, and
# load target/dist/milena-0.7.0-image-amd64.tar on every machine with one of these commands:
#
#   kind load image-archive FILE
#   minikube image load FILE
#   ctr --namespace k8s.io images import FILE
#
# Or push it to your own registry, and set image.repository.
#
# docs/reference/helm-chart.md explains these values. Those marked "fixed" cannot change after the
# installation.

# For a parent chart that lists this one as a dependency with `condition: milena.enabled`. The chart
# itself ignores it. It has no default, which would override the parent's tags.
# enabled: true

image:
  repository: localhost/milena
  # The chart's appVersion if empty.
  tag: ""
  # Applies only to a repository of your own.
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of brokers. Without dedicated controllers: 1 (fixed), or 3 and more.
replicas: 3
storage:
  # Both are fixed.
  size: 20Gi
  className: ""
# The page cache counts towards the memory limit. A CPU limit works, but adds latency.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 2Gi}

controllers:
  # The number of dedicated controllers: 0, 1, 3 or 5 (fixed). With 0, the first three brokers are
  # the controllers.
  replicas: 0
  storage:
    size: 5Gi
    className: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}

# Settings of all nodes, such as `num.partitions: 6`. A change restarts the pods one at a time.
# Secrets belong in extraEnv.
config: {}

# Without a value, a new cluster starts at the newest milena.version, and an upgrade keeps the level
# that the cluster has. With one, the cluster starts at that level, or is raised to it. It cannot be
# lowered, and a higher level prevents a rollback to releases that lack it.
featureLevel: null

balancer:
  # "on", "advise" or "off", in quotes.
  mode: "on"

racks:
  # Sets broker.rack to the pod's zone, and spreads the pods evenly. Needs Kubernetes 1.35.
  fromZone: false

# The pods are spread evenly over the machines, and a pod waits if its machine has no capacity. With
# true, they only prefer different machines, so one machine may hold all replicas of a partition.
shareMachines: false

# Allows an installation without `auth`, in which every pod that reaches the brokers can read and
# delete everything. Authentication cannot be turned on later.
insecure: false

tls:
  # A Secret with tls.key, tls.crt and ca.crt. Whether there is one is fixed.
  secretName: ""

auth:
  # A Secret whose key `password` the nodes use among themselves. It turns on authentication and
  # ACLs, and needs TLS. Whether there is one is fixed.
  nodeSecret: ""
  # A Secret with a key for each SCRAM user, and the password as its value.
  usersSecret: ""
  superUsers: []

# A listener for clients outside Kubernetes, with a Service for each broker. Needs `auth`.
external:
  # NodePort or LoadBalancer.
  type: ""
  # The name that clients connect to. {id} stands for the broker id.
  host: ""
  # With NodePort, the port of broker 0. The others follow.
  firstNodePort: 31090
  # For each Service. {id} stands for the broker id.
  annotations: {}

schemaRegistry:
  # Serves a schema registry on port 8081 of the brokers and their Service, with `tls` and `auth`.
  enabled: false

tieredStorage:
  # Such as s3://BUCKET/PREFIX?region=eu-west-1.
  url: ""
  # A Secret with the cloud's environment variables, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  # A Secret with ca.crt, for a store with a private CA. No other connection trusts it.
  caSecret: ""

restore:
  # The id of the cluster in tieredStorage.url that a new installation restores. That cluster can
  # never write to the bucket again. `milena restore URL --dry-run` prints the id.
  clusterId: ""
  # keep or rewind, if the first pod's log says that the restore needs --undated-offsets.
  undatedOffsets: ""

# Topics, schemas, ACLs and quotas in the TOML of `milena apply`, which runs after each installation
# and upgrade: --set-file manifest=cluster.toml.
manifest: ""

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  # With `auth`, a Secret with the `username` and `password` of a user who may describe the cluster.
  basicAuthSecret: ""

prometheusRule:
  # The alerts of monitoring/alerts.yaml, for this cluster. Needs serviceMonitor.
  enabled: false
  labels: {}

grafanaDashboard:
  # A ConfigMap with monitoring/dashboard.json, for Grafana's sidecar. One serves all clusters.
  enabled: false
  # The labels that the sidecar selects; `grafana_dashboard: "1"` if empty.
  labels: {}

upgrade:
  # How long an upgrade waits until every node could stop, before it fails. 0 skips the check.
  checkSeconds: 60
  # RollingUpdate or OnDelete.
  strategy: RollingUpdate

# How long a pod may wait until the cluster can do without it.
terminationGracePeriodSeconds: 1800

clusterDomain: cluster.local
# An existing service account, for example with a cloud identity. Its token is not mounted.
serviceAccountName: ""
# Omits runAsUser, runAsGroup and fsGroup from podSecurityContext, because OpenShift assigns them.
openshift: false
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# These five also apply to the pods of jobs, except for a podAntiAffinity.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# A preferred podAntiAffinity here replaces the preference for different machines.
affinity: {}
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
