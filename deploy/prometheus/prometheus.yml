# Scrapes the three nodes of deploy/docker/compose.yaml. The commands at the top of that file create the token.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - /etc/prometheus/*.rules.yml

scrape_configs:
  - job_name: grapevine
    authorization:
      credentials_file: /secrets/token
    static_configs:
      - targets: [one:7801, two:7801, three:7801]
