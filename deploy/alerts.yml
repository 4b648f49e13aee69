# Prometheus alerting rules for natstomp's /metrics. docs/operations.md explains how to respond to each alert.
groups:
  - name: natstomp
    rules:
      - alert: NatstompDown
        expr: up{job="natstomp"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: NatstompCutOff
        expr: min by (job, instance) (natstomp_nats_connected) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no connection to NATS"

      - alert: NatstompCannotStore
        expr: natstomp_store_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot store messages"

      - alert: NatstompStreamLost
        expr: increase(natstomp_lost_streams_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Somebody deleted a stream of natstomp's, or NATS lost what was in it"

      - alert: NatstompInternalErrors
        expr: increase(natstomp_errors_total{reason="internal"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has answered with internal errors"

      - alert: NatstompMemoryShort
        expr: natstomp_memory_alarm == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has publishers wait for memory"

      - alert: NatstompNATSServerAbsent
        expr: max by (job) (natstomp_nats_absent_servers) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Servers of the NATS cluster do not answer: {{ $value }}"

      - alert: NatstompQueueNearlyFull
        expr: max by (job) (natstomp_queues_fullest_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A queue is {{ $value | humanizePercentage }} full"

      - alert: NatstompMessagesWait
        expr: max by (job) (natstomp_queues_oldest_message_age_seconds) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A message has waited in its queue for {{ $value | humanizeDuration }}"

      - alert: NatstompDeadLetters
        expr: sum by (job, reason) (increase(natstomp_dead_letters_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages went to dead-letter queues, reason {{ $labels.reason }}"

      - alert: NatstompStoresSlowly
        expr: histogram_quantile(0.99, sum by (job, le) (rate(natstomp_publish_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 % of the messages take more than {{ $value | humanizeDuration }} to be stored"

      - alert: NatstompSlowConsumers
        expr: sum by (job, instance) (rate(natstomp_slow_consumers_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} read topics too slowly"

      - alert: NatstompConnectionsRejected
        expr: sum by (job, instance) (rate(natstomp_connections_rejected_total{reason!="stopping"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has as many connections as limits.connections allows"

      - alert: NatstompLoginsRefused
        expr: sum by (job, reason) (rate(natstomp_auth_failures_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins a second are refused, reason {{ $labels.reason }}"

      - alert: NatstompSettingsRefused
        expr: natstomp_settings_refused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps an old policy or users file, since the new one has a fault"

      - alert: NatstompLogDropped
        expr: increase(natstomp_log_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} does not take all lines"
