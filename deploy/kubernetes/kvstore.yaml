# A three-node cluster for Kubernetes 1.27 or later. Before you apply this file, set the image and
# create the Secret kvstore-certs. deploy/kubernetes/README.md has the commands, and describes how
# to change the members, back up, restore and recover.
apiVersion: v1
kind: ConfigMap
metadata:
  name: kvstore
  labels:
    app.kubernetes.io/name: kvstore
# A pod reads these variables when it starts. KVNODE_NAME sets the flag --name of kvnode.
data:
  # The IDs of the nodes that create the cluster. Only a recovery or a restore changes them.
  FOUNDERS: "1 2 3"
  # The IDs of the founders whose disks were replaced. They join the cluster like new nodes.
  REPLACED: ""
  # The caches take this percentage of the container's memory limit.
  KVNODE_CACHE_PERCENT: "25"
  # The HTTP API and the Redis port. Both require TLS and a token.
  # With the Redis port, raise the memory to 4Gi, or to 10Gi if clients run Lua scripts.
  # KVNODE_HTTP_API: "true"
  # KVNODE_REDIS: "[::]:9401"
  # The etcd port. It requires TLS, and a user's certificate or token.
  # KVNODE_ETCD: "[::]:2379"
---
# Gives each pod the name that the other nodes and the clients find in the cluster map.
apiVersion: v1
kind: Service
metadata:
  name: kvstore-peers
  labels:
    app.kubernetes.io/name: kvstore
spec:
  clusterIP: None
  # The nodes must reach each other before they can become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kvstore
  ports:
    - {name: kv, port: 7401, targetPort: kv}
---
# The first contact of clients and joining nodes. It leads to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: kvstore
  labels:
    app.kubernetes.io/name: kvstore
spec:
  selector:
    app.kubernetes.io/name: kvstore
  ports:
    - {name: kv, port: 7401, targetPort: kv}
    - {name: http, port: 8401, targetPort: http}
    # - {name: redis, port: 9401}
    # - {name: etcd, port: 2379}
  # Workers of Huey and RQ should keep all their connections on one pod.
  # sessionAffinity: ClientIP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvstore
  labels:
    app.kubernetes.io/name: kvstore
spec:
  # A partition with three replicas tolerates one failure, whatever the size of the cluster.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvstore
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvstore
  labels:
    app.kubernetes.io/name: kvstore
spec:
  serviceName: kvstore-peers
  replicas: 3
  # The pod kvstore-N is node N.
  ordinals:
    start: 1
  # The first node cannot become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: kvstore
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvstore
    spec:
      # The preStop hook waits for up to an hour. The node then exits within about 10 s.
      terminationGracePeriodSeconds: 3660
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kvstore
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: kvnode
          image: kvstore:local
          imagePullPolicy: IfNotPresent
          command:
            - /bin/sh
            - -ec
            - |
              id=${POD_NAME##*-}
              entry() { echo "$1=kvstore-$1.kvstore-peers.$POD_NAMESPACE.svc:7401"; }
              is_in() { case " $1 " in *" $id "*) ;; *) return 1 ;; esac; }
              if is_in "$FOUNDERS" && ! is_in "$REPLACED"; then
                peers=$(for founder in $FOUNDERS; do entry "$founder"; done | paste -sd,)
                exec kvnode --id "$id" --peers "$peers"
              fi
              exec kvnode --id "$id" --peers "$(entry "$id")" --join kvstore:7401
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          envFrom:
            - configMapRef: {name: kvstore}
          ports:
            - {name: kv, containerPort: 7401}
            - {name: http, containerPort: 8401}
          # A rolling update ignores the disruption budget and the readiness of lower-numbered pods,
          # so each pod delays its own stop while a quorum depends on it.
          lifecycle:
            preStop:
              exec:
                command:
                  - /bin/sh
                  - -c
                  - |
                    end=$(($(date +%s) + 3600))
                    misses=0
                    while [ "$(date +%s)" -lt $end ] && [ $misses -lt 5 ]; do
                      case $(kvctl health --safe-to-stop "${POD_NAME##*-}" --wait 5s -o json) in
                        # Pods that are deleted together all pass the check before one stops.
                        *'"safe":true'*) sleep 5; break ;;
                        *'"worth_waiting":true'*) misses=0 ;;
                        # One timeout or election must not end the wait.
                        *) misses=$((misses + 1)); sleep 2 ;;
                      esac
                    done
                    # A second stop signal ends a node whose shutdown hangs.
                    (sleep 30; kill 1) >/dev/null 2>&1 &
          # Passes as soon as the HTTP port is open, which is before a log replay or a migration.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
            terminationGracePeriodSeconds: 30
          # /livez does not depend on a quorum, so an outage of other nodes restarts no pod.
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # There is no CPU limit, because throttling delays heartbeats and causes elections.
          # docs/operating/capacity-planning.md derives the memory limit.
          resources:
            requests: {cpu: "1", memory: 3Gi}
            limits: {memory: 3Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/kvstore}
            - {name: certs, mountPath: /etc/kvstore/certs, readOnly: true}
      volumes:
        # Holds ca.crt and the certificates and keys of the nodes and the admin, but not ca.key.
        - name: certs
          secret:
            secretName: kvstore-certs
            # This is 0440. The files belong to root, and the node reads them through fsGroup.
            defaultMode: 288
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: kvstore
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
