# Runs two natstomp nodes on an external cluster of three NATS servers. See docs/guides/external-nats.md.
#
#   docker compose -f deploy/external-nats/docker-compose.yml up --build
#
# This example is for trying natstomp. STOMP clients are not authenticated, so all ports are published only on the
# loopback address:
#
#   STOMP                  127.0.0.1:61613 and 127.0.0.1:62613
#   STOMP over WebSocket   ws://127.0.0.1:15674/stomp and ws://127.0.0.1:16674/stomp
#   web UI and metrics     ports 8161 and 8162
#   NATS                   port 4222, with the token below
#
# Each node prints a link with an admin token that is valid only on that node. For natstomp-2, change the link's port to
# 8162.
name: natstomp-external-nats

# NATS admits only the clients that have this token. The default is public, and is refused once logins are on.
x-token: &token ${NATSTOMP_NATS_TOKEN:-insecure-example-token}

services:
  nats-1: &nats
    image: nats:2.15.4-alpine
    command: ["--config", "/etc/nats/nats.conf", "--name", "nats-1", "--auth", *token]
    volumes:
      - ./nats.conf:/etc/nats/nats.conf:ro
      - nats-1:/data
    ports: ["127.0.0.1:4222:4222"]
    restart: unless-stopped
  nats-2:
    <<: *nats
    command: ["--config", "/etc/nats/nats.conf", "--name", "nats-2", "--auth", *token]
    volumes:
      - ./nats.conf:/etc/nats/nats.conf:ro
      - nats-2:/data
    ports: []
  nats-3:
    <<: *nats
    command: ["--config", "/etc/nats/nats.conf", "--name", "nats-3", "--auth", *token]
    volumes:
      - ./nats.conf:/etc/nats/nats.conf:ro
      - nats-3:/data
    ports: []

  natstomp-1: &natstomp
    build: ../..
    environment:
      NATSTOMP_NATS_TOKEN: *token
    volumes:
      - ./natstomp.yaml:/etc/natstomp/natstomp.yaml:ro
    ports: ["127.0.0.1:61613:61613", "127.0.0.1:15674:15674", "127.0.0.1:8161:8161"]
    depends_on: [nats-1, nats-2, nats-3]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    stop_grace_period: 15s
    restart: unless-stopped
  natstomp-2:
    <<: *natstomp
    ports: ["127.0.0.1:62613:61613", "127.0.0.1:16674:15674", "127.0.0.1:8162:8161"]

volumes:
  nats-1:
  nats-2:
  nats-3:
