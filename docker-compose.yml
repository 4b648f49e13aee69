# Runs a cluster of three natstomp nodes behind HAProxy, monitored by Prometheus. See docs/guides/high-availability.md.
#
#   docker compose up --build
#
# This example is for trying natstomp. Clients are not authenticated, so all ports are published only on the loopback
# address:
#
#   STOMP                  127.0.0.1:61613
#   STOMP over WebSocket   ws://127.0.0.1:15674/stomp
#   NATS gateway           nats://127.0.0.1:4223
#   web UI                 http://127.0.0.1:8161/
#   Prometheus             http://127.0.0.1:9090/
#
# Each node prints a link to the web UI that contains an admin token. HAProxy serves the web UI of the first node that
# is running, so open the link of that node:
#
#   docker compose logs natstomp-1 | grep 'web UI'
#
# If you set NATSTOMP_CLUSTER_TOKEN to at least 32 random characters, all nodes have the same admin token.
name: natstomp

x-environment: &environment
  # The nodes log in to each other with this password. The default is public, and is refused once logins are on.
  NATSTOMP_CLUSTER_TOKEN: ${NATSTOMP_CLUSTER_TOKEN:-insecure-example-token}

x-node: &node
  build: .
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 15s
  restart: unless-stopped

services:
  natstomp-1:
    <<: *node
    environment:
      <<: *environment
      NATSTOMP_CLUSTER_NAME: natstomp-1
      NATSTOMP_CLUSTER_ADVERTISE: natstomp-1:6222
    volumes:
      - ./deploy/natstomp.yaml:/etc/natstomp/natstomp.yaml:ro
      - natstomp-1:/data
  natstomp-2:
    <<: *node
    environment:
      <<: *environment
      NATSTOMP_CLUSTER_NAME: natstomp-2
      NATSTOMP_CLUSTER_ADVERTISE: natstomp-2:6222
    volumes:
      - ./deploy/natstomp.yaml:/etc/natstomp/natstomp.yaml:ro
      - natstomp-2:/data
  natstomp-3:
    <<: *node
    environment:
      <<: *environment
      NATSTOMP_CLUSTER_NAME: natstomp-3
      NATSTOMP_CLUSTER_ADVERTISE: natstomp-3:6222
    volumes:
      - ./deploy/natstomp.yaml:/etc/natstomp/natstomp.yaml:ro
      - natstomp-3:/data

  haproxy:
    image: haproxy:3.2
    volumes:
      - ./deploy/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
    ports: ["127.0.0.1:61613:61613", "127.0.0.1:15674:15674", "127.0.0.1:4223:4223", "127.0.0.1:8161:8161"]
    depends_on: [natstomp-1, natstomp-2, natstomp-3]
    # The image's default signal makes HAProxy wait until all clients have disconnected.
    stop_signal: SIGTERM
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./deploy/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./deploy/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
    depends_on: [natstomp-1, natstomp-2, natstomp-3]
    restart: unless-stopped

volumes:
  natstomp-1:
  natstomp-2:
  natstomp-3:
  prometheus:
