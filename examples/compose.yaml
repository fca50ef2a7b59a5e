# Three brokers on one PostgreSQL:
#   docker compose -f examples/compose.yaml up --build
# Bootstrap servers for clients on this machine: 127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094
# For clients in containers of this network: broker-1:19092,broker-2:19092,broker-3:19092
# The console is at http://localhost:8092.
# Each client gets addresses that it can reach. `tidings cluster` shows the brokers.
name: tidings

x-broker: &broker
  build:
    context: ..
    dockerfile: examples/Dockerfile
  image: tidings
  restart: on-failure
  depends_on:
    database:
      condition: service_healthy
  environment: &environment
    TIDINGS_SERVE_STORE: postgres://tidings:not-a-secret@database/tidings?sslmode=disable
    TIDINGS_SERVE_HOST: 0.0.0.0
    TIDINGS_SERVE_LISTEN: inside=0.0.0.0:19092
    TIDINGS_SERVE_GOSSIP_PORT: "9095"

services:
  database:
    image: postgres:19
    environment:
      POSTGRES_USER: tidings
      POSTGRES_PASSWORD: not-a-secret
    volumes:
      - records:/var/lib/postgresql
    healthcheck:
      # By TCP, because a temporary server answers on the local socket while the image starts.
      test: ["CMD", "pg_isready", "--username=tidings", "--host=127.0.0.1"]
      interval: 2s
      retries: 30

  broker-1:
    <<: *broker
    # The addresses for clients outside, for clients inside, and for other brokers.
    command: ["serve", "--port=9092", "--advertise=127.0.0.1:9092,inside=broker-1:19092", "--metrics-port=9464", "--gossip-advertise=broker-1:9095"]
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9464:9464", "127.0.0.1:8092:8092"]

  broker-2:
    <<: *broker
    command: ["serve", "--port=9093", "--advertise=127.0.0.1:9093,inside=broker-2:19092", "--metrics-port=9465", "--gossip-advertise=broker-2:9095"]
    ports: ["127.0.0.1:9093:9093", "127.0.0.1:9465:9465"]

  broker-3:
    <<: *broker
    command: ["serve", "--port=9094", "--advertise=127.0.0.1:9094,inside=broker-3:19092", "--metrics-port=9466", "--gossip-advertise=broker-3:9095"]
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:9466:9466"]

volumes:
  records:
