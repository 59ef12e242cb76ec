# Scrapes three nodes on this machine that were started with --http 127.0.0.1:8401 to 8403.
# Use one job for each cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: kvnode
    # For nodes with certificates, enable the next five lines. The file holds the token of a user
    # with the role monitor. The nodes' certificates must be valid for the hosts of the targets.
    # scheme: https
    # tls_config:
    #   ca_file: kvstore-ca.crt
    # authorization:
    #   credentials_file: kvstore-token
    static_configs:
      - targets: ["127.0.0.1:8401", "127.0.0.1:8402", "127.0.0.1:8403"]
