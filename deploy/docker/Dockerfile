# Build the image at the root of the repository:
#
#   docker build --file deploy/docker/Dockerfile --tag kvstore:local .
#
# Both stages must use the same Debian release, because the package depends on its libraries.

FROM swift:6.3.1-bookworm AS build
# Debian removes superseded versions from its mirrors, so pinned versions would break the build.
# hadolint ignore=DL3008
RUN apt-get update \
  && apt-get install -y --no-install-recommends python3 \
  && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN deploy/package /packages

FROM debian:bookworm-slim
# The user has a fixed ID, which the Kubernetes manifests repeat. The health check needs curl.
# hadolint ignore=DL3008
RUN --mount=type=bind,from=build,source=/packages,target=/packages \
  groupadd --gid 10001 kvstore \
  && useradd --no-log-init --uid 10001 --gid kvstore --home-dir /var/lib/kvstore \
    --no-create-home --shell /usr/sbin/nologin kvstore \
  && apt-get update \
  && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    /packages/kvstore_*.deb ca-certificates curl \
  && install -d -o kvstore -g kvstore -m 0700 /etc/kvstore/certs \
  && rm -rf /var/lib/apt/lists/*
# The image contains no certificates. The node does not start until they are mounted.
# [::] covers IPv4 and IPv6, and also works in a container that has only one of them.
ENV KVNODE_DATA_DIR=/var/lib/kvstore/data \
  KVNODE_CERTS_DIR=/etc/kvstore/certs \
  KVNODE_LISTEN=[::]:7401 \
  KVNODE_HTTP=[::]:8401 \
  KVCTL_CERTS_DIR=/etc/kvstore/certs \
  KVCTL_ENDPOINTS=127.0.0.1:7401
USER 10001:10001
VOLUME /var/lib/kvstore
EXPOSE 7401/tcp 8401/tcp
# The check sends no secret and stays in the container. It does not verify the certificate, because
# one from another PKI may not include 127.0.0.1.
HEALTHCHECK --interval=5s --timeout=5s --start-period=10m \
  CMD ["sh", "-c", \
    "exec curl -fsk --noproxy '*' http${KVNODE_CERTS_DIR:+s}://127.0.0.1:8401/readyz"]
ENTRYPOINT ["kvnode"]
