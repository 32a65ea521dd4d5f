# Three nodes behind nginx, with Prometheus and Grafana. Run these commands in this directory:
#
#     docker compose build one
#     mkdir -m 700 secrets && mkdir -m 755 secrets/nodes secrets/prometheus
#     docker run --rm grapevine secret new > secrets/nodes/cluster_secret
#     docker run --rm grapevine token generate > secrets/nodes/admin.token
#     chmod 644 secrets/nodes/*
#     docker compose up --detach --wait
#     until docker compose exec -T one grapevine cluster wait --token-file /secrets/admin.token; do sleep 1; done
#     docker compose exec -T one grapevine token new --role metrics --token-file /secrets/admin.token > secrets/prometheus/token
#     chmod 644 secrets/prometheus/token
#
# The containers run as other users, so all may read the files. The mode of `secrets` protects them on the host. Directories are
# mounted, because a mounted file would not show a new secret.
#
# The API is on http://localhost:8080, and Grafana is on http://localhost:3000. No other ports are published.

name: grapevine

x-node: &node
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  image: grapevine
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 40s

x-environment: &environment
  GRAPEVINE_CLUSTER_SECRET_FILE: /secrets/cluster_secret
  GRAPEVINE_FIRST_TOKEN_FILE: /secrets/admin.token
  GRAPEVINE_SEEDS: one:7901,two:7901,three:7901
  GRAPEVINE_TRUSTED_PROXIES: 10.78.1.10
  # nginx and Prometheus use plain HTTP, on a network that does not leave this host.
  GRAPEVINE_ALLOW_PLAINTEXT: "true"

services:
  one:
    <<: *node
    environment: { <<: *environment, GRAPEVINE_NAME: one }
    volumes: ["one:/data", "./secrets/nodes:/secrets:ro"]
    networks: { inside: { ipv4_address: 10.78.1.11 } }
  two:
    <<: *node
    environment: { <<: *environment, GRAPEVINE_NAME: two }
    volumes: ["two:/data", "./secrets/nodes:/secrets:ro"]
    networks: { inside: { ipv4_address: 10.78.1.12 } }
  three:
    <<: *node
    environment: { <<: *environment, GRAPEVINE_NAME: three }
    volumes: ["three:/data", "./secrets/nodes:/secrets:ro"]
    networks: { inside: { ipv4_address: 10.78.1.13 } }

  nginx:
    image: nginx:1-alpine
    restart: unless-stopped
    depends_on: [one, two, three]
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["../nginx/grapevine.conf:/etc/nginx/conf.d/default.conf:ro"]
    # nginx resolves a name only at its start, and fails if it cannot. Docker's DNS does not know a stopped container.
    extra_hosts: ["one:10.78.1.11", "two:10.78.1.12", "three:10.78.1.13"]
    networks: { inside: { ipv4_address: 10.78.1.10 } }

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    volumes:
      - ../prometheus:/etc/prometheus:ro
      - ./secrets/prometheus:/secrets:ro
      - prometheus:/prometheus
    networks: [inside]

  grafana:
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    depends_on: [prometheus]
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/grapevine.json:/var/lib/grafana/dashboards/grapevine.json:ro
      - grafana:/var/lib/grafana
    networks: [inside]

networks:
  inside:
    # If your own network uses these addresses, replace each 10.78.1 in this file.
    ipam:
      config: [{ subnet: 10.78.1.0/24, gateway: 10.78.1.1, ip_range: 10.78.1.128/25 }]

volumes:
  one:
  two:
  three:
  prometheus:
  grafana:
