# A team's file, with most of what a project name does not isolate. Its images of Kafka, ZooKeeper,
# the registry and the dashboard are never pulled. `shop_checks.py` sets the variables.
services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.6.0
  kafka:
    image: confluentinc/cp-kafka:7.6.0
    container_name: broker
    depends_on: [zookeeper]
    ports: ["127.0.0.1:${KAFKA_PORT}:9092"]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: INSIDE://broker:29092,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
  kafka2:
    image: confluentinc/cp-kafka:7.6.0
  registry:
    image: confluentinc/cp-schema-registry:7.6.0
  dashboard:
    image: provectuslabs/kafka-ui
  db:
    image: postgres:19
    container_name: ${SHOP}-db
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    ports: ["127.0.0.1:${DB_PORT}:5432"]
    volumes: [rows:/var/lib/postgresql]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 10s}
  migration:
    image: postgres:19
    depends_on: {db: {condition: service_healthy}}
    environment: {PGPASSWORD: pa$$word}
    volumes: [./schema.sql:/schema.sql:ro]
    command: psql -h db -U shop -v ON_ERROR_STOP=1 -f /schema.sql
  topics:
    image: ${SHOP}-python
    depends_on: [kafka]
    volumes: ["${PACKAGES}:/packages:ro"]
    command: python3 /topics.py broker:29092 http://registry:8081
  generator:
    image: ${SHOP}-python
    profiles: [samples]
    volumes: ["${PACKAGES}:/packages:ro"]
    command: python3 /generator.py
  billing:
    image: ${BASE}
    entrypoint: []
    healthcheck: {disable: true}
    depends_on: [kafka, topics]
    volumes: ["${PROGRAM}:/program:ro", "${SCRIPTS}:/scripts:ro"]
    command: /program ${BILLING} broker:29092
  ledger:
    image: ${SHOP}-python
    build: {context: ., args: {BASE: "${BASE}"}}
    depends_on: {migration: {condition: service_completed_successfully}}
    environment: {DATABASE_URL: postgres://shop:pa%24word@db/shop, BUG: "${BUG:-}"}
    volumes: ["${PACKAGES}:/packages:ro", ./state:/state]
    restart: always
secrets:
  password: {file: ./password}
volumes:
  rows: {name: "${SHOP}-rows"}
