# The configuration that the nodes in docker-compose.yml share. That file sets the cluster token and each node's name.

# Each node listens on all addresses of its container, and does not authenticate clients. docker-compose.yml publishes
# the ports only on the host's loopback address.
allow_insecure: true
listeners:
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  nats: {address: "0.0.0.0:4223"}
  admin: {address: "0.0.0.0:8161"}
nats:
  embedded: {listen: "off"}
cluster:
  listen: "0.0.0.0:6222"
  routes: ["natstomp-1:6222", "natstomp-2:6222", "natstomp-3:6222"]
