# Default values for the chart. See docs/guides/kubernetes.md for examples.
# Values that also exist in Valkey's chart have the same meaning.

image:
  # The image built by scripts/build-image. Push it to your own registry and set its name here.
  repository: pycluster
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

# The number of pods. Each runs on its own Kubernetes node if possible, and holds all data unless cluster.placement is auto.
# Three pods tolerate the loss of one, and five tolerate the loss of two. Use a single pod only for testing.
replicas: 3

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    # Up to 80 % is available for data, and less in a small pod, because each process has a fixed cost.
    memory: 1Gi

# The memory limit for data, such as 400mb. Must be below resources.limits.memory. If empty, it is derived from that limit.
maxmemory: ""
# The eviction policy at maxmemory. noeviction rejects writes, so queued jobs are never lost. For a cache, use allkeys-lru.
maxmemoryPolicy: noeviction

# Additional settings in redis.conf syntax. Removing a line does not reset the setting: set it to its default instead.
extraConfig: ""
# extraConfig: |
#   appendfsync always

persistence:
  # Persistence cannot be disabled, because each pod also stores its identity on its volume.
  enabled: true
  # At least three times resources.limits.memory for the append-only file and its rewrite, or twice for a cache.
  size: 8Gi
  # If empty, the default storage class is used.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
  labels: {}

auth:
  # If false, every client that can connect has full access, unless tls.requireClientCertificate is set.
  enabled: true
  # ACL users and their permissions. A user without a password gets a random one, stored in the Secret named after the release.
  aclUsers:
    default:
      permissions: "~* &* +@all"
      # password: secret
      # A second password that is also accepted, for a rotation. In an existing Secret, its key is KEY.additional.
      # additionalPassword: other
  # An existing Secret with the passwords. Each key is a user's name, or that user's `passwordKey`.
  usersExistingSecret: ""
  # Additional users, as ACL file lines, for example: user guest on nopass ~public:* +@read
  # They are stored in a Secret.
  aclConfig: ""

service:
  type: ClusterIP
  # The port for standalone (non-cluster) Redis clients. It reaches the primary, whichever pod that runs on.
  port: 6379
  nodePort: null
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

# The kind of service.port. A Redis port is a drop-in for one Redis server that also hides failovers.
redisPort:
  # If empty, a new cluster gets a Redis port, and an existing one keeps its kind of port. With false, it is a plain port,
  # which clients can also use as their Sentinel. A change keeps the data.
  enabled: null
  # How many seconds a request waits for an unavailable primary. For every port, 5 grows with cluster-node-timeout.
  timeout: 5

# The Service RELEASE-cache: all shards as one server, for caches and sessions. It requires cluster.enabled.
cachePort:
  enabled: false
  port: 6380
  timeout: 5

# The Service RELEASE-memcached: all shards for memcached clients. It requires cluster.enabled.
memcachedPort:
  enabled: false
  port: 11211
  timeout: 5

# A sharded keyspace for Redis Cluster clients, cachePort and memcachedPort. It is separate from the data at service.port.
cluster:
  enabled: false
  port: 7000
  # The initial number of primaries. Add more later with `pycluster add-node`.
  shards: 3
  # With auto, `replicas` scales the cluster: each pod runs `shards` nodes, rounded up to a multiple of the copies, and holds
  # only its share of the data. With manual, each pod holds a copy of all data.
  placement: manual
  # With placement auto: the replicas of each shard, on other pods. If empty, it is 1. In acknowledged mode it is then
  # `ack-replicas` plus one, if there are enough pods, so that writes continue while a pod restarts.
  replicasPerShard: null
  # The eviction policy of the shards, such as allkeys-lru for a cache. If empty, maxmemoryPolicy applies.
  maxmemoryPolicy: ""

# A general proxy port. Prefer redisPort and cachePort.
proxy:
  enabled: false
  port: 6380
  # The data to serve: `cluster` for all shards, which requires cluster.enabled, or `plain` for the data at service.port.
  target: cluster
  # With `per-shard`, a MULTI may span shards, and is then not atomic.
  transactions: atomic
  # How many seconds a request waits for an unavailable shard.
  timeout: 5
  # The number of threads per port in each pod. It also applies to redisPort, cachePort and memcachedPort.
  workers: 1

tls:
  enabled: false
  # An existing Secret with the certificate, or the name of the Secret that cert-manager should create.
  existingSecret: ""
  serverPublicKey: tls.crt
  serverKey: tls.key
  caPublicKey: ca.crt
  # Require clients to present a certificate signed by the same CA.
  requireClientCertificate: false
  certManager:
    enabled: false
    # The issuer that signs the certificate. If the name is empty, the chart creates a self-signed CA for the release.
    issuerRef:
      name: ""
      kind: Issuer
      group: cert-manager.io
    duration: 2160h

# Each pod serves /metrics on port 9121. podMonitor and prometheusRule require the Prometheus Operator.
metrics:
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
    annotations: {}
    # The credentials for Prometheus. If empty, the default user is used. Set them if its password is only in auth.aclConfig.
    basicAuth: {}
    # basicAuth:
    #   username: {name: my-secret, key: username}
    #   password: {name: my-secret, key: password}
  prometheusRule:
    enabled: false
    labels: {}
    annotations: {}

backup:
  enabled: false
  schedule: "0 3 * * *"
  # The number of backups to retain. Rotation skips the backups of other releases on the same volume.
  keep: 7
  size: 8Gi
  storageClass: ""
  # An existing PersistentVolumeClaim to use instead of creating one.
  existingClaim: ""
  # The name of a backup to restore. Only missing keys are restored; existing keys are not overwritten.
  restore: ""
  # A backup is restored once, even if the release is reinstalled. Raise this number to restore the same backup again.
  restoreAttempt: 0
  # Restores only the data that `pycluster recover` has reported as lost. If neither value is set, all data is restored.
  lost:
    # The value of --lost-slots, such as "0-100,200".
    slots: ""
    # Whether it printed --lost-port, which stands for the data at service.port.
    port: false
  resources: {}

# Runs `pycluster follow`, which invalidates cached values when rows change in PostgreSQL.
follower:
  enabled: false
  # An existing Secret with the connection string of the PostgreSQL primary, and its key.
  existingSecret: ""
  dsnKey: dsn
  # A key in the same Secret with the connection strings of the standbys that applications read from, one per line.
  replicasKey: ""
  # The schemas in which every table that is safe to publish is followed, such as [public].
  schemas: []
  # Further tables or columns to follow, each as NAME[:COLUMN,...].
  tables: []
  # The name by which applications refer to the database. If empty, it is the name in the connection string.
  name: ""
  # The data that holds the cached values: `cluster` for the shards and cachePort, or `plain` for the data at service.port.
  # If empty, it is `cluster` with cluster.enabled, and otherwise `plain`.
  target: ""
  # The number of pods. With two, the cache stays warm while one restarts.
  replicas: 2
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
  extraEnv: []

podDisruptionBudget:
  enabled: true
  # With three pods, a higher value would allow losing the quorum, which stops all writes.
  maxUnavailable: 1

# `helm upgrade` fails if it would stop a ready pod while another pod is down. Set to true to upgrade anyway and risk an outage.
allowUpgradeWithUnreadyPods: false

# `helm template` and Argo CD cannot read existing Secrets, so they fail instead of generating one. Set to true for output that you apply at most once.
allowNewSecrets: false

# Confirms that the replicas of a release before 0.8.0 have had a full sync before the upgrade (docs/guides/upgrade-notes.md).
replicasResynced: false

rbac:
  # Let the pods read and restore the size of their StatefulSet. Without this, only `helm upgrade` scales down safely.
  create: true
  # Let the pods read the zone of their Kubernetes node, which is needed before Kubernetes 1.35. It creates a ClusterRole.
  readNodeZone: false

networkPolicy:
  # Restrict all ports except the client and metrics ports to the pods of this release.
  enabled: false

# An existing Secret, with the key `secret`, that pods use to authenticate to each other. Its value must never change.
hosts:
  existingSecret: ""

# The time that a stopping pod has to switch over to a replica and save its data. In a scale-down without Helm's hooks, half of
# it is available for the drain.
terminationGracePeriodSeconds: 660
podAnnotations: {}
podLabels: {}
podSecurityContext:
  fsGroup: 1000
  runAsUser: 1000
  runAsGroup: 1000
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true
  runAsNonRoot: true
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# Constraints in addition to the built-in spread across nodes and zones. One for zones replaces the built-in one.
topologySpreadConstraints: []
extraEnv: []
