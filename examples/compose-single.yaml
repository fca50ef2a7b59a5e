# One broker, with its schema registry and console:
#   docker compose -f examples/compose-single.yaml up --build --wait
# Clients on this machine connect to localhost:9092, and other services to kafka:19092.
# The schema registry is at http://localhost:8081, and the console at http://localhost:8092.
name: tidings-single

services:
  kafka:
    build:
      context: ..
      dockerfile: examples/Dockerfile
    image: tidings
    environment:
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9092,INSIDE://kafka:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8081:8081", "127.0.0.1:8092:8092"]
    volumes:
      - records:/data

volumes:
  records:
