# Turns the volume of a stopped survivor into the first node of a new cluster. Set the image.
# Run it with the function run_job of deploy/kubernetes/README.md, which fills in the node ID.
apiVersion: batch/v1
kind: Job
metadata:
  name: kvstore-recover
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
        - name: recover
          image: kvstore:local
          imagePullPolicy: IfNotPresent
          command:
            - /bin/sh
            - -ec
            - |
              id=ARGUMENTS
              cd /var/lib/kvstore
              work=$(mktemp -d "$PWD/recovery-XXXXXX")
              # The command does not change `data`, so after a failure $work holds only copies.
              kvnode recover --from data --backup "$work/backup" --data-dir "$work/new" --yes \
                --id $id --listen "kvstore-$id.kvstore-peers.$POD_NAMESPACE.svc:7401" ||
                { rm -rf "$work"; exit 1; }
              mv data "$work/old"
              mv "$work/new" data
              echo "The new directory is in place. The old one and the backup are in $work."
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: certs, mountPath: /etc/kvstore/certs, readOnly: true}
            - {name: data, mountPath: /var/lib/kvstore}
      volumes:
        - name: certs
          secret:
            secretName: kvstore-certs
            defaultMode: 288
        - name: data
          persistentVolumeClaim: {claimName: data-kvstore-ARGUMENTS}
