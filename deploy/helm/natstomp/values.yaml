# docs/guides/kubernetes.md shows how to create the Secrets that these values name.

# The number of nodes: 1, or 3 to 7. A cluster can grow and shrink, but cannot change to or from a single node. Before
# you lower the number, remove the nodes as the guide describes.
replicaCount: 3

image:
  repository: natstomp
  tag: ""  # The default is the chart's appVersion.
  pullPolicy: IfNotPresent
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""

auth:
  # If false, any client that can reach the Service may connect and do anything.
  enabled: true
  # A Secret with the keys users.txt and policy.csv. It is mounted at /secrets/auth, with any other keys that it has.
  existingSecret: ""
tls:
  # If true, STOMP, WebSocket, the NATS gateway and the admin listener use TLS, and the unencrypted listeners are off.
  enabled: true
  # A Secret with the keys tls.crt and tls.key. It is mounted at /secrets/tls.
  existingSecret: ""
admin:
  # A Secret with the entries of listeners.admin.tokens in the key "tokens", one on each line. Backups need a token with
  # the role operate in the key "backup-token", and the ServiceMonitor one with the role read in "metrics-token".
  existingSecret: ""
# The nodes of a cluster need one of these Secrets, or both, to log in to each other.
cluster:
  # A Secret with the key "token".
  existingSecret: ""
  # A Secret with the keys ca.crt, tls.crt and tls.key, which also encrypts the traffic between the nodes. Give the
  # certificate the name *.NAME-nodes.NAMESPACE.svc, so that it is also valid for pods that you add later.
  existingTLSSecret: ""

# The text of a natstomp.yaml, for --set-file. The chart replaces its listeners' addresses and the paths of its users
# file, policy and certificates.
configFile: ""
# Settings from docs/reference/configuration.md. They override configFile and the settings that the chart generates.
# Write "off" in quotes. The settings are stored in a ConfigMap, so pass passwords in extraEnv.
config:
  log: {format: json}
extraEnv: []

# natstomp derives its memory_limit from limits.memory.
resources:
  requests: {cpu: 250m, memory: 256Mi}
  limits: {memory: 1Gi}
# The volume of each node. Kubernetes does not let an upgrade change these values.
persistence:
  size: 20Gi
  storageClass: ""
# The Service for clients. The admin listener has its own Service, which always has the type ClusterIP.
service:
  type: ClusterIP
  # ClientIP sends all connections from one address to the same node, which the HTTP transports of SockJS need.
  sessionAffinity: None
  annotations: {}

# In a rolling update, the time that each pod gets to catch up before the next one stops.
minReadySeconds: 30
# Puts each node on its own machine. Turn it off to try a cluster with fewer machines than nodes.
podAntiAffinity: true
podAnnotations: {}
# The remaining pod settings also apply to the backup jobs.
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# Only the nodes may connect to the cluster port. The lists name the peers that may connect to the other ports, as in
# the "from" field of a NetworkPolicy. An empty list allows all peers.
networkPolicy:
  enabled: true
  clientsFrom: []
  adminFrom: []

# These two resources need the Prometheus Operator. Give them the labels by which your Prometheus selects them.
serviceMonitor:
  enabled: false
  labels: {}
  # A DNS name in the TLS certificate. The default is NAME.NAMESPACE.svc, the name of the Service for clients.
  serverName: ""
prometheusRule:
  enabled: false
  labels: {}

backup:
  enabled: false
  # The PersistentVolumeClaim for the backups. It needs room for one file per schedule, and one more.
  existingClaim: ""
  # Each schedule is a CronJob that replaces its own file, such as natstomp-daily.zip. A name has up to 8 characters.
  schedules:
    - {name: daily, schedule: "0 3 * * *"}
    - {name: weekly, schedule: "0 5 * * 0"}
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 256Mi}
