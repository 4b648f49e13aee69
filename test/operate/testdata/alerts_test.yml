# Unit tests of deploy/alerts.yml for "promtool test rules".
rule_files: [../../../deploy/alerts.yml]

tests:
  - name: certificates
    interval: 1m
    input_series:
      - {series: 'natstomp_certificate_expiry_timestamp_seconds{setting="in 1 day"}', values: 86400x10}
      - {series: 'natstomp_certificate_expiry_timestamp_seconds{setting="in 13 days"}', values: 1123200x10}
      - {series: 'natstomp_certificate_expiry_timestamp_seconds{setting="in 15 days"}', values: 1296000x10}
      - {series: 'natstomp_warnings{kind="expiring_certificate"}', values: 2x10}
    promql_expr_test:
      - expr: count by (alertname, setting) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="NatstompCertificateNearlyExpired", setting="in 1 day"}', value: 1}
          - {labels: '{alertname="NatstompCertificateExpiring", setting="in 1 day"}', value: 1}
          - {labels: '{alertname="NatstompCertificateExpiring", setting="in 13 days"}', value: 1}

  - name: store of durable subscriptions
    interval: 1m
    input_series:
      - {series: 'natstomp_durable_store_holder{id="k3xq7mfa2dwe", instance="a"}', values: 1x10}
      - {series: 'natstomp_durable_store_holder{id="k3xq7mfa2dwe", instance="b"}', values: 1x10}
      - {series: 'natstomp_warnings{kind="durable_store_full"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname, id) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="NatstompDurableStoreNearlyFull", id="k3xq7mfa2dwe"}', value: 1}

  - name: disks
    interval: 1m
    input_series:
      - {series: 'natstomp_disk_size_bytes{instance="steady"}', values: 100e9x60}
      - {series: 'natstomp_disk_free_bytes{instance="steady"}', values: 20e9x60}
      - {series: 'natstomp_disk_size_bytes{instance="low"}', values: 100e9x60}
      - {series: 'natstomp_disk_free_bytes{instance="low"}', values: 9e9x60}
      - {series: 'natstomp_disk_size_bytes{instance="small"}', values: 500e6x60}
      - {series: 'natstomp_disk_free_bytes{instance="small"}', values: 100e6x60}
      - {series: 'natstomp_disk_size_bytes{instance="falling"}', values: 100e9x60}
      - {series: 'natstomp_disk_free_bytes{instance="falling"}', values: 45e9-0.25e9x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="NatstompDiskFilling", instance="low"}', value: 1}
          - {labels: '{alertname="NatstompDiskFilling", instance="small"}', value: 1}
          - {labels: '{alertname="NatstompDiskFilling", instance="falling"}', value: 1}

  - name: limits of queues
    interval: 1m
    input_series:
      - {series: 'natstomp_queue_fill_ratio{queue="full", instance="a"}', values: 1x40}
      - {series: 'natstomp_queue_fill_ratio{queue="full", instance="b"}', values: 1x40}
      - {series: 'natstomp_queue_fill_ratio{queue="filling"}', values: 0.9x40}
      - {series: 'natstomp_queue_fill_ratio{queue="half"}', values: 0.5x40}
    promql_expr_test:
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="NatstompQueueFull", queue="full"}', value: 1}
          - {labels: '{alertname="NatstompQueueFilling", queue="full"}', value: 1}
          - {labels: '{alertname="NatstompQueueFilling", queue="filling"}', value: 1}

  - name: backlogs of queues
    interval: 1m
    input_series:
      - {series: 'natstomp_queue_messages{queue="abandoned"}', values: 3x40}
      - {series: 'natstomp_queue_dead_letters{queue="abandoned"}', values: 0x40}
      - {series: 'natstomp_queue_consumers{queue="abandoned"}', values: 0x40}
      - {series: 'natstomp_queue_messages{queue="polled"}', values: 3x40}
      - {series: 'natstomp_queue_dead_letters{queue="polled"}', values: 0x40}
      - {series: 'natstomp_queue_consumers{queue="polled"}', values: 0x40}
      - {series: 'natstomp_queue_removed_total{queue="polled", counted_by="a"}', values: 0+1x40}
      - {series: 'natstomp_queue_messages{queue="stuck"}', values: 3x40}
      - {series: 'natstomp_queue_dead_letters{queue="stuck"}', values: 0x40}
      - {series: 'natstomp_queue_consumers{queue="stuck"}', values: 1x40}
      - {series: 'natstomp_queue_oldest_message_age_seconds{queue="stuck"}', values: 3600+60x40}
      - {series: 'natstomp_queue_messages{queue="failed"}', values: 3x40}
      - {series: 'natstomp_queue_dead_letters{queue="failed"}', values: 3x40}
      - {series: 'natstomp_queue_consumers{queue="failed"}', values: 0x40}
      - {series: 'natstomp_queue_oldest_message_age_seconds{queue="failed"}', values: 3600+60x40}
    promql_expr_test:
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="NatstompQueueHasNoConsumer", queue="abandoned"}', value: 1}
          - {labels: '{alertname="NatstompQueueHasOldMessages", queue="stuck"}', value: 1}
          - {labels: '{alertname="NatstompQueueHasDeadLetters", queue="failed"}', value: 1}

  - name: paused queues and lost messages
    interval: 1m
    input_series:
      - {series: 'natstomp_queue_paused{queue="forgotten"}', values: 1x70}
      - {series: 'natstomp_queue_dead_letters{queue="forgotten"}', values: 0x70}
      - {series: 'natstomp_queue_oldest_message_age_seconds{queue="forgotten"}', values: 3600+60x70}
      - {series: 'natstomp_queue_paused{queue="recent"}', values: 0x40 1x30}
      - {series: 'natstomp_queue_lost_messages_total{queue="dropping", reason="dropped"}', values: 0+1x70}
      - {series: 'natstomp_queue_lost_messages_total{queue="recovered", reason="dropped"}', values: 0x10 5x60}
      - {series: 'natstomp_queue_lost_messages_total{queue="expiring", reason="expired"}', values: 0+1x70}
    promql_expr_test:
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="NatstompQueuePaused", queue="forgotten"}', value: 1}
          - {labels: '{alertname="NatstompQueueDropsMessages", queue="dropping"}', value: 1}

  - name: logins that cannot be checked
    interval: 1m
    input_series:
      - {series: 'natstomp_errors_total{reason="auth_unavailable", instance="outage"}', values: 0+1x10}
      - {series: 'natstomp_errors_total{reason="auth_unavailable", instance="once"}', values: 0 1x9}
      - {series: 'natstomp_errors_total{reason="authentication", instance="wrong password"}', values: 0+1x10}
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="NatstompLoginsUnavailable", instance="outage"}', value: 1}

  - name: job for the queue metrics
    interval: 1m
    input_series:
      - {series: 'up{job="natstomp", instance="a"}', values: 1x20}
      - {series: 'up{job="natstomp-queues", instance="a"}', values: 0x20}
      - {series: 'up{job="natstomp-queues", instance="b"}', values: 1x9 0x10}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="NatstompQueueMetricsDown"}', value: 1}
