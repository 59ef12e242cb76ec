# A nightly, encrypted backup of the cluster of kvstore.yaml. Before you apply this file, set the
# image and the location, and create two Secrets as docs/operating/kubernetes.md describes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: kvstore-backup
data:
  # Each backup gets a name below this location, such as 20270131-030000 (UTC).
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
  schedule: "0 3 * * *"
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
                  exec kvctl backup create "$BACKUP_LOCATION/$(date -u +%Y%m%d-%H%M%S)" \
                    --encryption-key-file /etc/kvstore/backup/key \
                    --endpoints kvstore:7401 --timeout 60s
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
