# Prometheus on a manager. It finds all nodes, which need "metrics-addr": "0.0.0.0:9323".
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: starling
    dockerswarm_sd_configs:
      - host: unix:///run/starling.sock
        role: nodes
        port: 9323
    relabel_configs:
      - source_labels: [__meta_dockerswarm_node_hostname]
        target_label: instance
