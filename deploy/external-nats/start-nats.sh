#!/bin/sh
# Starts a NATS server of docker-compose.yml. It first applies the workaround for durable subscriptions, which is safe
# only with three or more replicas. See "A known defect in nats-server" in docs/guides/external-nats.md.
for s in DURABLE_TOPICS TOPICS STORE; do rm -f /data/jetstream/*/streams/$s/obs/d_*/o.dat; done
exec nats-server "$@"
