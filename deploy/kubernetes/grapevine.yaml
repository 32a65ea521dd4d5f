# Three nodes, each with its own volume. The pods find each other through the headless service: its DNS name has the addresses of
# all pods, also of those that are not ready.
#
#     grapevine secret new --out cluster-secret
#     grapevine token generate --out admin.token
#     grapevine cert new --host grapevine $(seq -f '--host grapevine-%g.grapevine-peers' 0 2)
#     kubectl create secret generic grapevine --from-file=cluster-secret --from-file=admin.token --from-file=cert.pem --from-file=key.pem
#     kubectl apply -f deploy/kubernetes/grapevine.yaml
#     kubectl rollout status statefulset/grapevine
#
# Keep the files. Clients use https://grapevine:7801 with the certificate and the token, and a restore needs the secret.
# The certificate lasts a year: the nodes take a new one from the secret without a restart.
apiVersion: v1
kind: Service
metadata:
  name: grapevine-peers
  labels: {app.kubernetes.io/name: grapevine}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: grapevine}
  ports:
    - {name: peer, port: 7901, targetPort: peer, protocol: TCP}
    - {name: gossip, port: 7901, targetPort: gossip, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: grapevine
  labels: {app.kubernetes.io/name: grapevine}
spec:
  selector: {app.kubernetes.io/name: grapevine}
  ports:
    - {name: http, port: 7801, targetPort: http, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: grapevine
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: grapevine}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: grapevine
  labels: {app.kubernetes.io/name: grapevine}
spec:
  serviceName: grapevine-peers
  replicas: 3
  # The pods must start at the same time: the first is not ready until it has met another.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: grapevine}
  template:
    metadata:
      labels: {app.kubernetes.io/name: grapevine}
    spec:
      automountServiceAccountToken: false
      # Without this, Kubernetes sets variables that start with GRAPEVINE_, and the node would read them as settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: grapevine}
      containers:
        - name: grapevine
          image: grapevine:latest
          # Otherwise Kubernetes ignores an image `latest` that you have loaded into the cluster.
          imagePullPolicy: IfNotPresent
          args: [serve]
          env:
            - name: GRAPEVINE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Both addresses work with IPv4 and with IPv6.
            - {name: GRAPEVINE_HTTP, value: "[::]:7801"}
            - {name: GRAPEVINE_PEER, value: "[$(POD_IP)]:7901"}
            - {name: GRAPEVINE_SEEDS, value: "grapevine-peers:7901"}
            - {name: GRAPEVINE_CLUSTER_SECRET_FILE, value: /secrets/cluster-secret}
            - {name: GRAPEVINE_FIRST_TOKEN_FILE, value: /secrets/admin.token}
            # All pods have one certificate, because a client of the service can reach any of them.
            - {name: GRAPEVINE_TLS_CERT, value: /secrets/cert.pem}
            - {name: GRAPEVINE_TLS_KEY, value: /secrets/key.pem}
            # Longer than the readiness probe needs to fail: three times 3 s.
            - {name: GRAPEVINE_DRAIN_NOTICE_MS, value: "10000"}
          ports:
            - {name: http, containerPort: 7801, protocol: TCP}
            - {name: peer, containerPort: 7901, protocol: TCP}
            - {name: gossip, containerPort: 7901, protocol: UDP}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 3
            timeoutSeconds: 3
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret:
            secretName: grapevine
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
