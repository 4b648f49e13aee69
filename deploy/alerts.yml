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
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompdown

      - alert: NatstompCutOff
        expr: min by (job, instance) (natstomp_nats_connected) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is disconnected from NATS"
          description: "The node rejects new clients until it reconnects. Check that NATS is running and reachable from the node."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompcutoff

      - alert: NatstompNoQuorum
        expr: natstomp_warnings{kind="no_quorum"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: "The node does not reach a majority of the cluster, so it cannot store or deliver messages. Run 'natstomp cluster status' to see which nodes are down."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompnoquorum

      - alert: NatstompStreamsStopped
        expr: max by (job) (natstomp_warnings{kind="stopped_streams"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Queues of the cluster have no leader"
          description: "Some queues or features have stopped. Run 'natstomp cluster status' to see which, and start the nodes that are down."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompstreamsstopped

      - alert: NatstompCannotStore
        expr: natstomp_store_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot store messages"
          description: "The disk is full or has failed, or too few NATS servers are running. The node's /readyz?verbose endpoint shows the cause."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompcannotstore

      - alert: NatstompStreamLost
        expr: increase(natstomp_lost_streams_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} detected lost messages in NATS"
          description: "NATS lost stored messages, or someone deleted a stream (the storage of a queue or topic) directly in NATS. Search the audit log for stream.lost to find the stream."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompstreamlost

      - alert: NatstompInternalErrors
        expr: increase(natstomp_errors_total{reason="internal"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sent internal errors to clients"
          description: "natstomp closed client connections after an unexpected error. Search the log for 'internal error'."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompinternalerrors

      - alert: NatstompMemoryShort
        expr: natstomp_memory_alarm == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on memory and has paused publishers"
          description: "Memory usage is near memory_limit. Run 'natstomp connections ls --sort pending_bytes' to find slow clients."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompmemoryshort

      - alert: NatstompCertificateNearlyExpired
        expr: natstomp_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The certificate in {{ $labels.setting }} on {{ $labels.instance }} has less than 2 days left"
          description: "New TLS connections fail once the certificate has expired. Renew it now."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompcertificatenearlyexpired

      - alert: NatstompNodeMissing
        expr: max by (job) (natstomp_warnings{kind="missing_node"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The cluster is missing a node"
          description: "Another failure may stop the cluster. Run 'natstomp cluster status' to see which node is missing, and start or replace it."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompnodemissing

      - alert: NatstompReplicasLagging
        expr: max by (job) (natstomp_warnings{kind="lagging_replicas"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Replicas in the cluster are behind"
          description: "Run 'natstomp cluster status' to see which node is catching up. Do not stop another node until it has finished."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompreplicaslagging

      - alert: NatstompNATSServerAbsent
        expr: max by (job) (natstomp_nats_absent_servers) > 0 unless max by (job) (natstomp_warnings{kind="missing_node"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} NATS server(s) not responding"
          description: "Storing messages requires a majority of the NATS servers to be running. Run 'natstomp status' to see which servers are not responding."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompnatsserverabsent

      - alert: NatstompCertificateExpiring
        expr: natstomp_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.setting }} on {{ $labels.instance }} has less than 14 days left"
          description: "New TLS connections fail once the certificate has expired. Renew it."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompcertificateexpiring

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
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompdiskfilling

      - alert: NatstompNodeWarning
        expr: natstomp_warnings{kind!~"settings_rejected|no_quorum|stopped_streams|missing_node|lagging_replicas|expiring_certificate|durable_store_full|memory_exhausted"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a warning of the kind {{ $labels.kind }}"
          description: "Run 'natstomp status' on that node to see what is wrong and what to do."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompnodewarning

      - alert: NatstompDurableStoreNearlyFull
        expr: max by (job, id) (natstomp_durable_store_holder)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Subscription {{ $labels.id }} is filling the store of durable subscriptions"
          description: "From about 90% of store.max_bytes, the topics of the largest backlogs reject messages. See 'natstomp subscriptions show {{ $labels.id }}'. Consume its messages, or discard them with 'natstomp subscriptions purge {{ $labels.id }}'."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompdurablestorenearlyfull

      - alert: NatstompQueueNearlyFull
        expr: max by (job) (natstomp_queues_fullest_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A queue is {{ $value | humanizePercentage }} full"
          description: "A full queue rejects new messages. Run 'natstomp queues ls --sort full' to find the queue."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuenearlyfull

      - alert: NatstompSessionQueuesNearlyFull
        expr: max by (job) (natstomp_session_queues_bytes / (natstomp_session_queues_max_bytes > 0)) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The session queues are {{ $value | humanizePercentage }} full"
          description: "At queues.session_max_bytes, all session queues reject new messages. Run 'natstomp connections ls --sort unacked' to find subscribers that do not acknowledge messages."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompsessionqueuesnearlyfull

      - alert: NatstompMessagesWait
        expr: max by (job) (natstomp_queues_oldest_message_age_seconds) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The oldest queued message is {{ $value | humanizeDuration }} old"
          description: "The queue's consumers may be slow or disconnected. Run 'natstomp queues ls --sort oldest' to find the queue."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompmessageswait

      - alert: NatstompSubscriptionAbandoned
        expr: max by (job) (natstomp_durable_subscriptions_detached_seconds) > 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A durable subscription has a backlog and no client, and has been inactive for {{ $value | humanizeDuration }}"
          description: "It keeps collecting messages. Run 'natstomp subscriptions ls --state detached --sort last_attached' to find it."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompsubscriptionabandoned

      - alert: NatstompDeadLetters
        expr: sum by (job, reason) (increase(natstomp_dead_letters_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages were moved to a dead-letter queue (reason: {{ $labels.reason }})"
          description: "Run 'natstomp queues ls --sort dead' to find the queue. Fix the cause, then run 'natstomp queues redrive'."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompdeadletters

      - alert: NatstompStoresSlowly
        expr: histogram_quantile(0.99, sum by (job, le) (rate(natstomp_publish_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of the time to store a message is {{ $value | humanizeDuration }}"
          description: "Check the disk latency and the network between the NATS servers."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompstoresslowly

      - alert: NatstompSlowConsumers
        expr: sum by (job, instance) (rate(natstomp_slow_consumers_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has slow topic subscribers"
          description: "Slow subscribers lose messages or are disconnected. Run 'natstomp connections ls --sort pending_bytes' to find them."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompslowconsumers

      - alert: NatstompConnectionsRejected
        expr: sum by (job, instance) (rate(natstomp_connections_rejected_total{reason!="stopping"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections"
          description: "The node has reached limits.connections, a user has reached its share of them (limits.user_share), or too many connections have not logged in (see the log). Run 'natstomp connections ls' to check whether a client is leaking connections."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompconnectionsrejected

      - alert: NatstompLoginsRefused
        expr: sum by (job, reason) (rate(natstomp_auth_failures_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins per second are failing (reason: {{ $labels.reason }})"
          description: "The audit log shows the client address and the reason for failed logins."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstomploginsrefused

      - alert: NatstompLoginsUnavailable
        expr: increase(natstomp_errors_total{reason="auth_unavailable"}[4m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot check logins"
          description: "Clients are told to try again later. Search the log for failures of the LDAP directory or the JWKS URL."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstomploginsunavailable

      - alert: NatstompQueueMetricsDown
        expr: max by (job) (up{job="natstomp-queues"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape the metrics for each queue"
          description: "The queue alerts cannot fire. Check that the job's target is running, and that its admin token is valid."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuemetricsdown

      - alert: NatstompSettingsRefused
        expr: natstomp_settings_refused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to reload a policy or authentication file"
          description: "The node keeps using the previous policy, users or keys, if it has any. Run 'natstomp status' on that node to see the error, and fix it before you restart the node."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompsettingsrefused

      - alert: NatstompLogDropped
        expr: increase(natstomp_log_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping log records"
          description: "The log output is too slow or has failed. Check the log disk, or the process that reads the log."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstomplogdropped

  # These rules need the job that scrapes /metrics/per-object. Their alerts have the label "queue".
  - name: natstomp-queues
    rules:
      - alert: NatstompQueueFull
        expr: max by (job, host, queue) (natstomp_queue_fill_ratio) >= 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Queue {{ $labels.queue }} is full"
          description: "The queue rejects new messages. Run 'natstomp queues show {{ $labels.queue }}' to see its limits and consumers."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuefull

      - alert: NatstompQueueFilling
        expr: max by (job, host, queue) (natstomp_queue_fill_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} is {{ $value | humanizePercentage }} full"
          description: "A full queue rejects new messages. Run 'natstomp queues show {{ $labels.queue }}' to see its limits and consumers."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuefilling

      - alert: NatstompQueueDropsMessages
        expr: max by (job, host, queue) (increase(natstomp_queue_lost_messages_total{reason="dropped"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} is dropping its oldest messages"
          description: "The queue has reached its length limit. Run 'natstomp queues show {{ $labels.queue }}' to see its limits and consumers."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuedropsmessages

      - alert: NatstompQueuePaused
        expr: max by (job, host, queue) (natstomp_queue_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has been paused for over an hour"
          description: "Its consumers receive no messages. Run 'natstomp queues resume {{ $labels.queue }}' if the pause is no longer needed."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuepaused

      - alert: NatstompQueueHasNoConsumer
        expr: >-
          max by (job, host, queue) (natstomp_queue_messages - natstomp_queue_dead_letters > 0 and natstomp_queue_consumers == 0)
          unless on (job, queue) increase(natstomp_queue_removed_total[15m]) > 0
          unless on (job, queue) natstomp_queue_paused == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has {{ $value }} message(s) and no consumer"
          description: "Check that the application that reads the queue is running."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuehasnoconsumer

      - alert: NatstompQueueHasOldMessages
        expr: >-
          max by (job, host, queue) (natstomp_queue_oldest_message_age_seconds > 3600 and natstomp_queue_dead_letters == 0)
          unless on (job, queue) natstomp_queue_paused == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The oldest message in queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old"
          description: "The consumers may be slow or stuck. Run 'natstomp queues show {{ $labels.queue }}' to see them."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuehasoldmessages

      - alert: NatstompQueueHasDeadLetters
        expr: max by (job, host, queue) (natstomp_queue_dead_letters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} holds {{ $value }} dead letter(s)"
          description: "Run 'natstomp queues peek {{ $labels.queue }}' to see them. Fix the cause, then redrive or delete them."
          runbook_url: https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md#natstompqueuehasdeadletters
