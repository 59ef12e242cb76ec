# Three nodes on one machine. Build the image as the Dockerfile describes, and then run:
#
#   docker compose --file deploy/docker/compose.yaml up --detach --wait
#
# The nodes use TLS and authentication. The ports are published only on the loopback interface,
# because the certificates include no other address of this machine.

x-node: &node
  image: kvstore:local
  pull_policy: never
  environment:
    KVNODE_PEERS: 1=kv1:7401,2=kv2:7401,3=kv3:7401
    # The three nodes share the machine's memory.
    KVNODE_CACHE_PERCENT: "8"
    # A removed node cannot start again, and Docker would restart it endlessly if it exited.
    KVNODE_IDLE_IF_FENCED: "true"
  depends_on:
    certs:
      condition: service_completed_successfully
  # The policy on-failure would not start the nodes after a reboot.
  restart: unless-stopped
  # The default of 10 s could cut the node's shutdown short.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536

services:
  # Creates the certificates at the first start, and copies each node's files to that node's volume
  # at every start. The CA key stays in the volume `ca`, which no node mounts.
  certs:
    image: kvstore:local
    pull_policy: never
    entrypoint: ["sh", "-ec"]
    command:
      - |
        [ -e /ca/ca.crt ] || kvctl certs init /ca --nodes 1=kv1,2=kv2,3=kv3
        for id in 1 2 3; do
          install -o kvstore -g kvstore -m 0600 -t /kv$$id \
            /ca/ca.crt /ca/node-$$id.* /ca/user-admin.*
        done
    # New volumes belong to root.
    user: "0:0"
    network_mode: none
    healthcheck:
      disable: true
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    security_opt: ["no-new-privileges:true"]
    volumes: ["ca:/ca", "kv1-certs:/kv1", "kv2-certs:/kv2", "kv3-certs:/kv3"]
  kv1:
    <<: *node
    command: ["--id", "1"]
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:8401:8401"]
    volumes: ["kv1:/var/lib/kvstore", "kv1-certs:/etc/kvstore/certs:ro"]
  kv2:
    <<: *node
    command: ["--id", "2"]
    ports: ["127.0.0.1:7402:7401", "127.0.0.1:8402:8401"]
    volumes: ["kv2:/var/lib/kvstore", "kv2-certs:/etc/kvstore/certs:ro"]
  kv3:
    <<: *node
    command: ["--id", "3"]
    ports: ["127.0.0.1:7403:7401", "127.0.0.1:8403:8401"]
    volumes: ["kv3:/var/lib/kvstore", "kv3-certs:/etc/kvstore/certs:ro"]

volumes:
  ca:
  kv1:
  kv1-certs:
  kv2:
  kv2-certs:
  kv3:
  kv3-certs:
