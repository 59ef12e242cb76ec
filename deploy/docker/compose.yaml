# Three nodes on one machine. Build the image as the Dockerfile describes, and then run:
#
#   docker compose --file deploy/docker/compose.yaml up --detach --wait
#
# The ports are published only on the loopback interface, because they have no authentication.

x-node: &node
  image: kvstore:local
  pull_policy: never
  environment:
    KVNODE_PEERS: 1=kv1:7401,2=kv2:7401,3=kv3:7401
  # A node that has left the cluster exits with 0 and cannot start again.
  restart: on-failure
  # The default of 10 s could cut the node's shutdown short.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536

services:
  kv1:
    <<: *node
    command: ["--id", "1"]
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:8401:8401"]
    volumes: ["kv1:/var/lib/kvstore"]
  kv2:
    <<: *node
    command: ["--id", "2"]
    ports: ["127.0.0.1:7402:7401", "127.0.0.1:8402:8401"]
    volumes: ["kv2:/var/lib/kvstore"]
  kv3:
    <<: *node
    command: ["--id", "3"]
    ports: ["127.0.0.1:7403:7401", "127.0.0.1:8403:8401"]
    volumes: ["kv3:/var/lib/kvstore"]

volumes:
  kv1:
  kv2:
  kv3:
