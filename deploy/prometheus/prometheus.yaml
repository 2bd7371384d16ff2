# Prometheus configuration for deploy/docker/compose.yaml. For another cluster, change the targets.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: multiraftd # alerts.yaml depends on this job name
    static_configs:
      - targets: [node1:7090, node2:7090, node3:7090]
