# The configuration of the Prometheus server in docker-compose.yml.
global:
  scrape_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: natstomp
    static_configs:
      - targets: ["natstomp-1:8161", "natstomp-2:8161", "natstomp-3:8161"]
