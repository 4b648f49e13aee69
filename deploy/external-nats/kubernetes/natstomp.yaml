# The natstomp configuration for Kubernetes with external NATS.

# Any client that can reach the service may connect without authentication. You can remove this line if you set
# auth.mode to users or jwt. NATS must then require a login too; see NATSTOMP_NATS_TOKEN in deployment.yaml.
allow_insecure: true
listeners:
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  admin: {address: "0.0.0.0:8161"}
nats:
  # List each NATS pod by its name in the headless Service, instead of a Service that balances between the pods.
  url: nats://nats-0.nats-headless:4222,nats://nats-1.nats-headless:4222,nats://nats-2.nats-headless:4222
  replicas: "3"
log: {format: json}
