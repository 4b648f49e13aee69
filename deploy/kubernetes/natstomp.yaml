# The natstomp configuration for Kubernetes.

# Any client that can reach the service may connect without authentication. You can remove this line if you set
# auth.mode to users or jwt.
allow_insecure: true
listeners:
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  admin: {address: "0.0.0.0:8161"}
# Keep this below the container's memory limit, so that publishers are paused before the kernel kills the process.
memory_limit: 768MiB
log: {format: json}

# To run more than one replica, connect all nodes to the same external NATS server. The volume is then unused.
# nats: {url: "nats://nats:4222"}
