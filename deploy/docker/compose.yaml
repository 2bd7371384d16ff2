# Three nodes with Jaeger, Prometheus and Grafana, for local evaluation. Run from this directory:
#   docker compose up --build --wait
#   docker compose run --rm mrctl topic create hello --partitions 3 --replicas 3
#   seq 1 10 | docker compose run --rm --no-TTY mrctl produce hello
# Kafka clients connect to 127.0.0.1:9092 from the host, and to node1:9092 from a container.
# The schema registry is at http://127.0.0.1:7091/registry and http://node1:7090/registry.
# Grafana is at http://127.0.0.1:3000, Prometheus on port 9090 and Jaeger on port 16686. `docker
# compose down --volumes` stops the cluster and deletes its data.
# All three nodes share one disk. In production, run each node on its own machine and allow only
# nodes to reach the peer addresses. See docs/deploy.md#container-image.
name: multiraftd

x-node: &node
  image: multiraftd
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  restart: on-failure
  # After SIGTERM, a node spends up to 10 s transferring leadership and then closes its storage.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  depends_on: [jaeger]
  # An application can wait for this with "condition: service_healthy".
  healthcheck:
    test: [CMD, /multiraftd, healthcheck, "http://127.0.0.1:7090/readyz"]
    interval: 2s
    timeout: 5s
    start_period: 5m
    retries: 15

x-settings: &settings
  MULTIRAFT_DATA_DIR: /data
  MULTIRAFT_CLIENT_ADDR: ":7070"
  MULTIRAFT_PEER_ADDR: ":7080"
  MULTIRAFT_HTTP_ADDR: ":7090"
  # Containers, and the host through a published port, are remote clients of the console and the
  # schema registry.
  MULTIRAFT_HTTP_OPEN: "true"
  # Containers and the host reach a node at different addresses, so each has its own Kafka listener.
  MULTIRAFT_KAFKA_ADDR: ":9092,:19092"
  MULTIRAFT_BOOTSTRAP: 1=node1:7080,2=node2:7080,3=node3:7080
  # Without TLS, peers are not authenticated. The peer port is not published, so it is reachable
  # only on the Compose network.
  MULTIRAFT_INSECURE: "true"
  # Keep the process running after a storage failure. If it exited, Docker would restart the node on
  # a disk that may have lost a write.
  MULTIRAFT_ON_STORAGE_FAILURE: stay
  OTEL_EXPORTER_OTLP_ENDPOINT: http://jaeger:4317

services:
  node1:
    <<: *node
    command:
      - start
      - --node-id=1
      - --advertise-client=node1:7070
      - --advertise-peer=node1:7080
      - --advertise-kafka=node1:9092,127.0.0.1:9092
    environment: *settings
    volumes: ["node1:/data"]
    ports: ["127.0.0.1:7071:7070", "127.0.0.1:7091:7090", "127.0.0.1:9092:19092"]
  node2:
    <<: *node
    command:
      - start
      - --node-id=2
      - --advertise-client=node2:7070
      - --advertise-peer=node2:7080
      - --advertise-kafka=node2:9092,127.0.0.1:9093
    environment: *settings
    volumes: ["node2:/data"]
    ports: ["127.0.0.1:7072:7070", "127.0.0.1:7092:7090", "127.0.0.1:9093:19092"]
  node3:
    <<: *node
    command:
      - start
      - --node-id=3
      - --advertise-client=node3:7070
      - --advertise-peer=node3:7080
      - --advertise-kafka=node3:9092,127.0.0.1:9094
    environment: *settings
    volumes: ["node3:/data"]
    ports: ["127.0.0.1:7073:7070", "127.0.0.1:7093:7090", "127.0.0.1:9094:19092"]

  mrctl:
    image: multiraftd
    profiles: [tools]
    entrypoint: [/mrctl]
    environment:
      MULTIRAFT_ADDR: node1:7070,node2:7070,node3:7070

  jaeger:
    image: jaegertracing/all-in-one:1.76.0
    ports: ["127.0.0.1:16686:16686"]
  prometheus:
    image: prom/prometheus:v3.5.0
    command: ["--config.file=/etc/prometheus/prometheus.yaml", "--storage.tsdb.path=/prometheus"]
    volumes:
      - ../prometheus/prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ../prometheus/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/etc/grafana/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]

volumes:
  node1:
  node2:
  node3:
  prometheus:
