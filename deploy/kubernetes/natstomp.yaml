# The natstomp configuration for Kubernetes. statefulset.yaml sets the cluster token and each node's name.

# Any client that can reach the service may connect without authentication. You can remove this line if you set
# auth.mode to users or jwt.
allow_insecure: true
listeners:
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  admin: {address: "0.0.0.0:8161"}
nats:
  embedded: {listen: "off"}
cluster:
  listen: "0.0.0.0:6222"
  routes:
    - natstomp-0.natstomp-nodes:6222
    - natstomp-1.natstomp-nodes:6222
    - natstomp-2.natstomp-nodes:6222
# Keep this below the container's memory limit, so that publishers are paused before the kernel kills the process.
memory_limit: 768MiB
log: {format: json}
