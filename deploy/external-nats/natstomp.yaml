# The configuration of the natstomp nodes in docker-compose.yml. The nodes store no data locally, so any number of them
# can share this file.

# Each node listens on all addresses of its container. docker-compose.yml publishes the ports only on the host's
# loopback address.
allow_insecure: true
listeners:
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  admin: {address: "0.0.0.0:8161"}
nats:
  url: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
  replicas: "3"
log: {format: json}
