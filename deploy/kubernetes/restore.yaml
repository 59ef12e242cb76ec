# Verifies or restores a backup of backup.yaml. Set the image, and run it with the function run_job
# of deploy/kubernetes/README.md, which fills in the subcommand, the backup's name and any flags.
apiVersion: batch/v1
kind: Job
metadata:
  name: kvstore-restore
spec:
  backoffLimit: 0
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
        - name: restore
          image: kvstore:local
          imagePullPolicy: IfNotPresent
          command:
            - /bin/sh
            - -ec
            - |
              set -- ARGUMENTS
              action=$1 name=$2
              shift 2
              # No pod is ready during a full restore, so the Service kvstore has no endpoints.
              exec kvctl backup "$action" "$BACKUP_LOCATION/$name" "$@" \
                --encryption-key-file /etc/kvstore/backup/key \
                --endpoints "kvstore-1.kvstore-peers.$POD_NAMESPACE.svc:7401" --timeout 60s
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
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
