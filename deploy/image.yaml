# The default configuration of the Docker image, installed as /etc/natstomp/natstomp.yaml. To replace it, mount your own
# file at that path or at /data/natstomp.yaml. Environment variables such as NATSTOMP_AUTH_MODE override individual
# settings.

# The container listens on all its addresses and does not authenticate clients. Use docker run -p to control which hosts
# can reach it.
allow_insecure: true
listeners:
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  nats: {address: "0.0.0.0:4223"}
  admin: {address: "0.0.0.0:8161"}
# NATS clients use the gateway. The direct port's default address is on loopback, which docker run -p cannot reach.
nats:
  embedded: {listen: "off"}
