# A Prometheus that scrapes the pods of grapevine.yaml, and evaluates our alerts. Run these commands when the pods are ready:
#
#     kubectl exec grapevine-0 -- grapevine token new --role metrics --token-file /secrets/admin.token > metrics.token
#     kubectl create secret generic grapevine-metrics --from-file=token=metrics.token --from-file=cert.pem && rm metrics.token
#     kubectl create configmap grapevine-prometheus --from-file=deploy/prometheus
#     kubectl apply -f deploy/kubernetes/prometheus.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: grapevine-prometheus
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: grapevine-prometheus
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: grapevine-prometheus
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: grapevine-prometheus}
subjects:
  - {kind: ServiceAccount, name: grapevine-prometheus}
---
apiVersion: v1
kind: Service
metadata:
  name: grapevine-prometheus
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: grapevine-prometheus}
  ports:
    - {name: http, port: 9090, targetPort: http, protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: grapevine-prometheus
spec:
  serviceName: grapevine-prometheus
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: grapevine-prometheus}
  template:
    metadata:
      labels: {app.kubernetes.io/name: grapevine-prometheus}
    spec:
      serviceAccountName: grapevine-prometheus
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: prometheus
          image: prom/prometheus:v3.5.0
          args:
            - --config.file=/etc/prometheus/kubernetes.yml
            - --storage.tsdb.path=/prometheus
            - --storage.tsdb.retention.size=4GB
          ports:
            - {name: http, containerPort: 9090, protocol: TCP}
          readinessProbe:
            httpGet: {path: /-/ready, port: http}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /prometheus}
            - {name: settings, mountPath: /etc/prometheus, readOnly: true}
            - {name: token, mountPath: /secrets, readOnly: true}
      volumes:
        - name: settings
          configMap: {name: grapevine-prometheus}
        - name: token
          secret: {secretName: grapevine-metrics, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 5Gi}}
