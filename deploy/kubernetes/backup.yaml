# Hourly, encrypted backups of the cluster of kvstore.yaml. Before you apply this file, set the
# image and the location, and create two Secrets as deploy/kubernetes/README.md describes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: kvstore-backup
data:
  # A day's full backup gets a name below this location, such as 20270131 (UTC). Its increments
  # also have their time, as in 20270131-030000.
  BACKUP_LOCATION: s3://BUCKET/kvstore
  AWS_REGION: us-east-1
  # AWS_ENDPOINT_URL: https://objects.example.com
---
# The pods must not have the label of the nodes, which the Services and the budget select.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kvstore-backup
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A backup that hangs would prevent all later ones.
      activeDeadlineSeconds: 43200
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: kvstore:local
              imagePullPolicy: IfNotPresent
              command:
                - /bin/sh
                - -ec
                - |
                  now=$BACKUP_LOCATION/$(date -u +%Y%m%d-%H%M%S)
                  # kvctl must get the signal, so that it aborts its upload.
                  trap 'kill $!; wait; exit 143' TERM
                  create() {
                    kvctl backup create "$@" --encryption-key-file /etc/kvstore/backup/key \
                      --endpoints kvstore:7401 --timeout 60s &
                    wait $! && exit 0 || code=$?
                    # The base is unusable, the name is taken, or the credentials cannot read.
                    case $code in 1 | 4 | 7) ;; *) exit $code ;; esac
                  }
                  create "$now" --base "${now%-*}"
                  [ $code = 7 ] || create "${now%-*}"
                  create "$now"
                  exit $code
              envFrom:
                - configMapRef: {name: kvstore-backup}
                - secretRef: {name: kvstore-backup-store}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - {name: certs, mountPath: /etc/kvstore/certs, readOnly: true}
                - {name: key, mountPath: /etc/kvstore/backup, readOnly: true}
          volumes:
            - name: certs
              secret:
                secretName: kvstore-certs
                defaultMode: 288
            - name: key
              secret:
                secretName: kvstore-backup-key
                defaultMode: 288
