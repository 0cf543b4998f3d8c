# Three nodes for development. The image is not published, and is never pulled, so build and load it:
#
#   cargo xtask dist
#   docker load -i target/dist/milena-0.7.0-image-amd64.tar
#   docker compose -f packaging/compose.yaml up --wait
#
# Clients on this machine connect to localhost:9092, and containers in the same network to
# milena-1:19092. The console is at http://localhost:9644. Nothing is encrypted or authenticated,
# so the ports are published on loopback only.
#
# With MILENA_SCHEMA_REGISTRY=true, a schema registry is at http://localhost:8081 and
# http://milena-1:8081. Without the variable, port 8081 of this machine stays free.
name: milena

x-node: &node
  image: localhost/milena:0.7.0
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    # Docker passes its client's proxy to containers, and this wget ignores no_proxy.
    test: [CMD, wget, -Y, "off", -q, -O, /dev/null, "http://127.0.0.1:9644/readyz/in-sync"]
    interval: 2s
    start_period: 60s

x-settings: &settings
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:19093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: milena-1:19093,milena-2:19093,milena-3:19093
  KAFKA_HTTP_LISTENERS: http://0.0.0.0:9644
  KAFKA_HTTP_ALLOW_UNAUTHENTICATED: "true"
  MILENA_SCHEMA_REGISTRY: ${MILENA_SCHEMA_REGISTRY:-false}
  MILENA_BOOTSTRAP: localhost:19092

services:
  milena-1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://milena-1:19092,HOST://localhost:9092,CONTROLLER://milena-1:19093
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644", "127.0.0.1:${MILENA_SCHEMA_REGISTRY:+8081}:8081"]
    volumes: ["data-1:/var/lib/kafka/data"]
  milena-2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://milena-2:19092,HOST://localhost:9093,CONTROLLER://milena-2:19093
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9645:9644"]
    volumes: ["data-2:/var/lib/kafka/data"]
  milena-3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://milena-3:19092,HOST://localhost:9094,CONTROLLER://milena-3:19093
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9646:9644"]
    volumes: ["data-3:/var/lib/kafka/data"]

volumes:
  data-1:
  data-2:
  data-3:
