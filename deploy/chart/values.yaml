# Values of the chart. docs/kubernetes.md shows how to use them; what stands here is the default.
# Names that Valkey's chart has too mean the same in both.

image:
  # What scripts/build-image makes; push it to a registry of yours, and name that.
  repository: pycluster
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

# Pods, each on a machine of its own if there are as many, and each with a copy of all data. Three survive the loss of
# one, five of two. A single one is for trying things out.
replicas: 3

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    # Nearly half of it is for data: a copy that is sent all data has the old one as well until it is complete.
    memory: 1Gi

# What the data may take, such as 400mb; less than the limit above. Empty: as much as the memory of a pod allows.
maxmemory: ""
# What happens then: noeviction refuses writes, so that no job of a queue is lost; for a cache, choose allkeys-lru.
maxmemoryPolicy: noeviction

# Other settings, in the syntax of redis.conf. One that is taken out again stays as it was: write its default instead.
extraConfig: ""
# extraConfig: |
#   appendonly yes

persistence:
  # Volumes cannot be left out: a pod has there who it is, too.
  enabled: true
  size: 8Gi
  # Empty: the default class.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
  labels: {}

auth:
  enabled: true
  # Users with their rights. Who has no password here gets a random one, in the secret that is called as the release.
  aclUsers:
    default:
      permissions: "~* &* +@all"
      # password: secret
  # A secret of your own with the passwords; its keys are the names of the users, or their `passwordKey`.
  usersExistingSecret: ""
  # More users, as lines of an ACL file: user guest on nopass ~public:* +@read
  # They are stored in a Secret.
  aclConfig: ""

service:
  type: ClusterIP
  # Where programs find one Redis server, whichever pod has the data.
  port: 6379
  nodePort: null
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

# For clients of Redis Cluster: slots on several nodes, beside what is at service.port, with data of their own.
cluster:
  enabled: false
  port: 7000
  # How many primaries share the slots at first. `pycluster add-node` adds others.
  shards: 3

tls:
  enabled: false
  # A secret with the certificate, or the one that cert-manager makes.
  existingSecret: ""
  serverPublicKey: tls.crt
  serverKey: tls.key
  caPublicKey: ca.crt
  # Whether clients need a certificate from the same authority.
  requireClientCertificate: false
  certManager:
    enabled: false
    # The issuer that signs. Without a name, the release has an authority of its own.
    issuerRef:
      name: ""
      kind: Issuer
      group: cert-manager.io
    duration: 2160h

# Each pod serves /metrics at port 9121. These two are for the Prometheus Operator.
metrics:
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
    annotations: {}
    # The login of Prometheus. Empty: the default user. Set it if that user's password is only in auth.aclConfig.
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
  # How many backups stay.
  keep: 7
  size: 8Gi
  storageClass: ""
  # A volume of your own instead.
  existingClaim: ""
  # The name of a backup: its keys that are missing are restored.
  restore: ""
  resources: {}

podDisruptionBudget:
  enabled: true
  # More would be most of three pods, without which nobody may write.
  maxUnavailable: 1

# `helm upgrade` is refused if it would stop a ready pod while another pod is down. True upgrades anyway, at the risk of an outage.
allowUpgradeWithUnreadyPods: false

networkPolicy:
  # Lets only pods of this release reach each other's other ports than those for clients and metrics.
  enabled: false

# The secret by which the pods know each other: one of your own, with the key `secret`. It has to stay as it is.
hosts:
  existingSecret: ""

# How long a pod may take to hand over and save its data.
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
# Others than that for three machines, such as one for zones.
topologySpreadConstraints: []
extraEnv: []
