# Three members with mutual TLS. Each keeps its data in holdfast-cluster/NAME/data.
# In this directory:
#   holdfast cluster init n1=n1 n2=n2 n3=n3
#   echo "CLUSTER_OWNER=$(id -u):$(id -g)" > .env
#   docker compose up -d
#   docker compose run --rm cli cluster status
name: holdfast

x-container: &container
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  # Only their owner can read the generated keys.
  user: ${CLUSTER_OWNER:-1000:1000}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-member: &member
  <<: *container
  command: [serve, --config, /etc/holdfast/holdfast.yaml, --metrics-listen, "0.0.0.0:7435"]
  restart: unless-stopped
  environment:
    # A leader with many clients moves them gradually, within the grace period.
    HOLDFAST_HANDOVER_TIME: 20s
  stop_grace_period: 30s

services:
  n1:
    <<: *member
    ports: ["127.0.0.1:7433:7433"]
    volumes:
      - type: bind
        source: ./holdfast-cluster/n1
        target: /etc/holdfast
        bind: {create_host_path: false}
  n2:
    <<: *member
    ports: ["127.0.0.1:7443:7433"]
    volumes:
      - type: bind
        source: ./holdfast-cluster/n2
        target: /etc/holdfast
        bind: {create_host_path: false}
  n3:
    <<: *member
    ports: ["127.0.0.1:7453:7433"]
    volumes:
      - type: bind
        source: ./holdfast-cluster/n3
        target: /etc/holdfast
        bind: {create_host_path: false}
  cli:
    <<: *container
    profiles: [tools]
    command: [cluster, status]
    environment:
      HOLDFAST_SERVER: n1:7433,n2:7433,n3:7433
      HOLDFAST_CA: /etc/holdfast/ca.pem
      HOLDFAST_CERT: /etc/holdfast/cert.pem
      HOLDFAST_KEY: /etc/holdfast/key.pem
    volumes:
      - type: bind
        source: ./holdfast-cluster/operator
        target: /etc/holdfast
        read_only: true
        bind: {create_host_path: false}
