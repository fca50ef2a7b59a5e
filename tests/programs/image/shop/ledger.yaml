# Only the ledger and its database, for `run_cost.py`, which sets the variables.
services:
  kafka:
    image: apache/kafka:4.1.0
  db:
    image: postgres:19
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: shop}
    volumes: [rows:/var/lib/postgresql]
  migration:
    image: postgres:19
    volumes: [.:/shop:ro]
    command: psql postgres://shop:shop@db/shop -v ON_ERROR_STOP=1 -f /shop/schema.sql
  ledger:
    image: ${BASE}
    depends_on: {migration: {condition: service_completed_successfully}}
    environment:
      KAFKA_BROKERS: kafka:9092
      DATABASE_URL: postgres://shop:shop@db/shop
      PYTHONPATH: /packages
    volumes: ["${PACKAGES}:/packages:ro", .:/shop:ro]
    command: python3 /shop/ledger.py alone
volumes:
  rows:
