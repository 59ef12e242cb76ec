# Scrapes three nodes on this machine that were started with --http 127.0.0.1:8401 to 8403.
# Use one job for each cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: kvnode
    static_configs:
      - targets: ["127.0.0.1:8401", "127.0.0.1:8402", "127.0.0.1:8403"]
