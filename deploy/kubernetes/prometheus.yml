# A job for a Prometheus inside Kubernetes; this file is not a manifest. Mount the Secret
# kvstore-scrape at the folder kvstore beside the configuration. deploy/kubernetes/README.md
# describes how to create it.
scrape_configs:
  - job_name: kvnode
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: kvstore/ca.crt
    authorization:
      credentials_file: kvstore/token
    # List every pod. Service discovery would drop a missing pod, and KVNodeDown would not fire.
    static_configs:
      - targets:
          - kvstore-1.kvstore-peers.default.svc:8401
          - kvstore-2.kvstore-peers.default.svc:8401
          - kvstore-3.kvstore-peers.default.svc:8401
