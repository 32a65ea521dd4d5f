# A nightly backup of the nodes of grapevine.yaml, on its own volume. docs/operations/backups.md says more.
#
#     kubectl apply -f deploy/kubernetes/backup.yaml
#     kubectl create job first-backup --from=cronjob/grapevine-backup
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: grapevine-backups
  labels: {app.kubernetes.io/name: grapevine-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 50Gi}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: grapevine-backup
  labels: {app.kubernetes.io/name: grapevine-backup}
spec:
  schedule: "0 4 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # In a sharded cluster, each failed try can add files, which would later count as backups to keep.
      backoffLimit: 1
      # A backup that hangs must not prevent the next one.
      activeDeadlineSeconds: 43200
      template:
        metadata:
          labels: {app.kubernetes.io/name: grapevine-backup}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: grapevine:latest
              imagePullPolicy: IfNotPresent
              args: [backup, --dir, /backups, --keep, "7"]
              env:
                # The job backs up one pod after another, until it has all data. With sharding, list all pods.
                - name: GRAPEVINE_NODE
                  value: https://grapevine-0.grapevine-peers:7801,https://grapevine-1.grapevine-peers:7801,https://grapevine-2.grapevine-peers:7801
                - {name: GRAPEVINE_CA, value: /secrets/cert.pem}
                - {name: GRAPEVINE_TOKEN_FILE, value: /secrets/admin.token}
              resources:
                requests: {cpu: 100m, memory: 64Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: token, mountPath: /secrets, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: grapevine-backups}
            # The job does not get the cluster secret, which decrypts the backups.
            - name: token
              secret:
                secretName: grapevine
                items: [{key: admin.token, path: admin.token}, {key: cert.pem, path: cert.pem}]
                defaultMode: 0440
