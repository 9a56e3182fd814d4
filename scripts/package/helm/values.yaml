# docs/guide/kubernetes.md says how to use the chart.

image:
  # `scripts/package.sh image` builds it. Push it to a registry of yours.
  repository: ringcask
  # The default is the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The applications, by name. Each gets the secret RELEASE-app-NAME, with its `address` and `password`. The chart never removes one,
# and a setting that an entry leaves out stays as it is. So does one that running clients need; the guide lists those.
apps: {}
#  shop:
#    # queue, store or cache.
#    kind: queue
#    # pinned or spread. By default a queue is pinned, and so is a new cache of up to 2GiB.
#    form: pinned
#    # As the flags of `kvclient app apply`.
#    maxmemory: 2GiB
#    policy: noeviction
#    durability: synced
#    databases: 1
#    clusterClients: false
#    # Databases to take over with their keys, in place of new ones.
#    adopt: [3, 4]
#    # Another number makes a new password. The old one logs in too, until an upgrade turns dropOldPassword on.
#    passwordVersion: 1
#    dropOldPassword: false
#    # A secret of yours, whose key `passwords` has one or two lines. The chart then makes none.
#    existingSecret: ""

# hard: no two servers, and no two nodes of the ECS, share a host. soft: only as far as possible.
spread: hard
# Also spread the pods over `topology.kubernetes.io/zone`, and place a slot's copies by these zones. It needs Kubernetes 1.35.
spreadOverZones: false
# Set "::" if pods have only IPv6 addresses.
listenAddress: 0.0.0.0
clusterDomain: cluster.local

# The chart refuses changes that would break a running cluster. `true` lets them pass in the upgrade that sets it, and not in later ones.
# The number of a revision lets them pass in that revision. Each refusal names the value to set.
skipChecks: false

# On OpenShift set this, so that the chart names no user and no group.
platformChoosesUser: false
# For all pods and all containers. They add to the chart's own settings, or replace them.
podSecurityContext: {}
securityContext: {}
priorityClassName: ""

# The service for clients.
service:
  type: ClusterIP
  annotations: {}
  labels: {}

# Only the release's own pods reach all ports. Each list has peers as a NetworkPolicy names them.
networkPolicy:
  enabled: false
  # Who reaches the data and Sentinel ports. If it is empty, all pods of the namespace do.
  clients: []
  # Who reaches the metrics.
  monitors: []

servers:
  # Change it only with `helm upgrade`. The chart then lets surplus servers leave first.
  replicas: 3
  # `--max-memory` follows from the limit.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}
  storage:
    size: 10Gi
    className: ""
  # The name under which Sentinel clients find a server.
  sentinelName: mymaster
  # How long the hook waits until surplus servers have handed over their data. Give `helm --timeout` more.
  leaveSeconds: 3600
  extraArgs: []
  nodeSelector: {}
  tolerations: []
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

ecs:
  replicas: 3
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  storage:
    size: 1Gi
    className: ""
  # How long a server may be away before its data is copied to the others.
  rejoinGraceSeconds: 120
  # Holds the format level, so that an upgrade can be taken back.
  maxFormatLevel: null
  # The databases that a new cluster pins, such as [0, 3]. Later use `kvclient cluster pin`.
  pin: []
  extraArgs: []
  nodeSelector: {}
  tolerations: []
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

auth:
  # The user `default` may read and write all keys, and `admin` may do anything. Without users, every pod that reaches a port may.
  enabled: true
  # A secret of yours with the keys `password`, `admin-password` and `cluster-secret`. Without it they are generated.
  existingSecret: ""

tls:
  enabled: false
  # A secret of yours with the keys `tls.crt`, `tls.key` and `ca.crt`. Without it they are generated, for ten years.
  existingSecret: ""

# A ServiceMonitor and the alerts, for the Prometheus operator.
monitoring:
  enabled: false
  labels: {}

# The pods of backups, and of the hooks. The recorder has their nodeSelector and tolerations.
jobs:
  resources: {}
  nodeSelector: {}
  tolerations: []

# A CronJob that writes one file for each backup, to a claim of yours or to object storage.
backup:
  enabled: false
  schedule: "0 3 * * *"
  existingClaim: ""
  # A backup that takes longer is stopped, so that the next one can begin.
  deadlineSeconds: 21600
  # The ids of this store and of a lost one, if keepCount is also to delete that one's backups. The job's log names them.
  # With --set, the comma between them needs a backslash.
  store: ""
  rclone:
    # The pod takes rclone and the root certificates from this image. With "" it uses those of Ringcask's image.
    image: rclone/rclone:1.71
    # A folder as rclone names it, such as s3:bucket/ringcask. The backup is streamed there, and needs no claim.
    remote: ""
    # A public key from age-keygen, for which backups at the remote are encrypted. `remote` needs it.
    recipient: ""
    # Sends backups as they are, in place of `recipient`. It is for a remote that encrypts by itself, such as one of the type `crypt`.
    noEncryption: false
    # A secret of yours with rclone's settings as variables, such as RCLONE_CONFIG_S3_TYPE.
    existingSecret: ""
    # How many of the newest backups stay, at the remote or else on the claim. 0 keeps all.
    # Beyond them, the newest that is over twice as large as the new one stays too.
    keepCount: 0

# A recorder that keeps a history on a volume of its own, with a restore point every few seconds.
history:
  enabled: false
  # As the flags of `kvclient backup --follow`. `keep` has the units d, h, m and s, as in 1d12h.
  keep: 7d
  every: 10s
  withCaches: false
  # The id of another store that the recorder may turn to, as its log names it.
  store: ""
  # With `remote` and `recipient`, the recorder sends its files there. The values are those of `backup.rclone`.
  rclone:
    image: rclone/rclone:1.71
    remote: ""
    recipient: ""
    existingSecret: ""
  # Plan for two copies of the data and more, and for the changes of `keep` and up to a week besides.
  storage:
    size: 50Gi
    className: ""
  # A restore or a verify in its pod holds the keys of about 1 GiB of data in memory.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
