# Scrapes the pods of deploy/kubernetes/grapevine.yaml. deploy/kubernetes/prometheus.yaml uses this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - /etc/prometheus/*.rules.yml

scrape_configs:
  # The alerts need this name.
  - job_name: grapevine
    scheme: https
    tls_config: {ca_file: /secrets/cert.pem, server_name: grapevine}
    authorization:
      credentials_file: /secrets/token
    kubernetes_sd_configs:
      - role: pod
        # If Prometheus runs in another namespace than the nodes, write `names: [NAMESPACE]`.
        namespaces: {own_namespace: true}
        selectors:
          - {role: pod, label: app.kubernetes.io/name=grapevine}
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_container_port_name]
        regex: http
        action: keep
      # A pod that is replaced keeps its name, but gets another address.
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
