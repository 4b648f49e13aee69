# Prometheus alerting rules for natstomp's /metrics. docs/guides/alerts.md explains how to respond to each alert.
groups:
  - name: natstomp
    rules:
      - alert: NatstompDown
        expr: up{job="natstomp"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "Prometheus cannot scrape this node. Check that natstomp is running, and read the end of its log."

      - alert: NatstompCutOff
        expr: min by (job, instance) (natstomp_nats_connected) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is disconnected from NATS"
          description: "The node rejects new clients until it reconnects. Check that NATS is running and reachable from the node."

      - alert: NatstompNoQuorum
        expr: natstomp_warnings{kind="no_quorum"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: "The node does not reach a majority of the cluster, so it cannot store or deliver messages. Run 'natstomp cluster status' to see which nodes are down."

      - alert: NatstompCannotStore
        expr: natstomp_store_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot store messages"
          description: "The disk is full or has failed, or too few NATS servers are running. The node's /readyz?verbose endpoint shows the cause."

      - alert: NatstompStreamLost
        expr: increase(natstomp_lost_streams_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} detected lost messages in NATS"
          description: "NATS lost stored messages, or someone deleted a stream (the storage of a queue or topic) directly in NATS. Search the audit log for stream.lost to find the stream."

      - alert: NatstompInternalErrors
        expr: increase(natstomp_errors_total{reason="internal"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sent internal errors to clients"
          description: "natstomp closed client connections after an unexpected error. Search the log for 'internal error'."

      - alert: NatstompMemoryShort
        expr: natstomp_memory_alarm == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on memory and has paused publishers"
          description: "Memory usage is near memory_limit. Run 'natstomp connections ls --sort pending_bytes' to find slow clients."

      - alert: NatstompCertificateNearlyExpired
        expr: natstomp_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The certificate in {{ $labels.setting }} on {{ $labels.instance }} has less than 2 days left"
          description: "New TLS connections fail once the certificate has expired. Renew it now."

      - alert: NatstompNodeMissing
        expr: max by (job) (natstomp_warnings{kind="missing_node"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The cluster is missing a node"
          description: "Another failure may stop the cluster. Run 'natstomp cluster status' to see which node is missing, and start or replace it."

      - alert: NatstompReplicasLagging
        expr: max by (job) (natstomp_warnings{kind="lagging_replicas"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Replicas in the cluster are behind"
          description: "Run 'natstomp cluster status' to see which node is catching up. Do not stop another node until it has finished."

      - alert: NatstompNATSServerAbsent
        expr: max by (job) (natstomp_nats_absent_servers) > 0 unless max by (job) (natstomp_warnings{kind="missing_node"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} NATS server(s) not responding"
          description: "Storing messages requires a majority of the NATS servers to be running. Run 'natstomp status' to see which servers are not responding."

      - alert: NatstompCertificateExpiring
        expr: natstomp_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.setting }} on {{ $labels.instance }} has less than 14 days left"
          description: "New TLS connections fail once the certificate has expired. Renew it."

      # natstomp rejects messages when 64 MiB are left.
      - alert: NatstompDiskFilling
        expr: >-
          (natstomp_disk_free_bytes - 64 * 1024 * 1024) / natstomp_disk_size_bytes < 0.1
          or natstomp_disk_free_bytes / natstomp_disk_size_bytes < 0.4 and predict_linear(natstomp_disk_free_bytes[1h], 4 * 3600) < 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up"
          description: "When the disk is full, producers cannot send to queues. Consume or purge messages, or enlarge the disk."

      - alert: NatstompNodeWarning
        expr: natstomp_warnings{kind!~"settings_rejected|no_quorum|missing_node|lagging_replicas|expiring_certificate"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a warning of the kind {{ $labels.kind }}"
          description: "Run 'natstomp status' on that node to see what is wrong and what to do."

      - alert: NatstompDurableMessagesDropped
        expr: increase(natstomp_durable_drops_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped messages of durable subscriptions because the store is full"
          description: "Run 'natstomp status' on that node to see whose backlog fills store.max_bytes."

      - alert: NatstompQueueNearlyFull
        expr: max by (job) (natstomp_queues_fullest_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A queue is {{ $value | humanizePercentage }} full"
          description: "A full queue rejects new messages. Run 'natstomp queues ls --sort full' to find the queue."

      - alert: NatstompSessionQueuesNearlyFull
        expr: max by (job) (natstomp_session_queues_bytes / (natstomp_session_queues_max_bytes > 0)) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The session queues are {{ $value | humanizePercentage }} full"
          description: "At queues.session_max_bytes, all session queues reject new messages. Run 'natstomp connections ls --sort unacked' to find subscribers that do not acknowledge messages."

      - alert: NatstompMessagesWait
        expr: max by (job) (natstomp_queues_oldest_message_age_seconds) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The oldest queued message is {{ $value | humanizeDuration }} old"
          description: "The queue's consumers may be slow or disconnected. Run 'natstomp queues ls --sort oldest' to find the queue."

      - alert: NatstompSubscriptionAbandoned
        expr: max by (job) (natstomp_durable_subscriptions_detached_seconds) > 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A durable subscription has a backlog and no client, and has been inactive for {{ $value | humanizeDuration }}"
          description: "It keeps collecting messages. Run 'natstomp subscriptions ls --state detached --sort last_attached' to find it."

      - alert: NatstompDeadLetters
        expr: sum by (job, reason) (increase(natstomp_dead_letters_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages were moved to a dead-letter queue (reason: {{ $labels.reason }})"
          description: "Run 'natstomp queues ls --sort dead' to find the queue. Fix the cause, then run 'natstomp queues redrive'."

      - alert: NatstompStoresSlowly
        expr: histogram_quantile(0.99, sum by (job, le) (rate(natstomp_publish_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of the time to store a message is {{ $value | humanizeDuration }}"
          description: "Check the disk latency and the network between the NATS servers."

      - alert: NatstompSlowConsumers
        expr: sum by (job, instance) (rate(natstomp_slow_consumers_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has slow topic subscribers"
          description: "Slow subscribers lose messages or are disconnected. Run 'natstomp connections ls --sort pending_bytes' to find them."

      - alert: NatstompConnectionsRejected
        expr: sum by (job, instance) (rate(natstomp_connections_rejected_total{reason!="stopping"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections"
          description: "The node has reached limits.connections, a user has reached its share of them (limits.user_share), or too many connections have not logged in (see the log). Run 'natstomp connections ls' to check whether a client is leaking connections."

      - alert: NatstompLoginsRefused
        expr: sum by (job, reason) (rate(natstomp_auth_failures_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins per second are failing (reason: {{ $labels.reason }})"
          description: "The audit log shows the client address and the reason for failed logins."

      - alert: NatstompSettingsRefused
        expr: natstomp_settings_refused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to reload a policy or authentication file"
          description: "The node keeps using the previous policy, users or keys, if it has any. Run 'natstomp status' on that node to see the error, and fix it before you restart the node."

      - alert: NatstompLogDropped
        expr: increase(natstomp_log_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping log records"
          description: "The log output is too slow or has failed. Check the log disk, or the process that reads the log."
