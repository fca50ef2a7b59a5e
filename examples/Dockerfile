# The Tidings image. From a checkout:
#   docker build -f examples/Dockerfile -t tidings .
#   docker run -p 9092:9092 -p 8081:8081 -p 8092:8092 -v tidings:/data tidings serve --advertise localhost:9092
# Clients on this machine connect to localhost:9092. The schema registry is on port 8081, and the
# console on 8092. The image also reads the KAFKA_* variables of Kafka's images: docs/guides/containers.md.
#
# SQL and Iceberg tables add 310 MB:
#   docker build -f examples/Dockerfile --build-arg TABLES=true -t tidings .
# The Iceberg catalog is then on port 8181.
ARG TABLES=false
# Debian-based images with Python 3.14 or newer. The first also needs a C compiler.
ARG BUILD_IMAGE=python:3.14
ARG BASE_IMAGE=python:3.14-slim

FROM $BUILD_IMAGE AS build
COPY requirements/run.lock /locks/
RUN pip install --no-cache-dir --require-hashes --requirement /locks/run.lock
COPY pyproject.toml hatch_build.py README.md LICENSE /src/
COPY src /src/src
RUN pip wheel --no-deps --no-build-isolation --wheel-dir /wheels /src

FROM $BASE_IMAGE
ARG TABLES
COPY requirements/run.lock requirements/tables.lock /locks/
# Many health checks for Kafka run `nc`, and scripts for Confluent's image expect bash as `sh`.
# hadolint ignore=DL3008,DL4005
RUN lock=$([ "$TABLES" = true ] && echo tables || echo run) \
    && apt-get update && apt-get install --yes --no-install-recommends netcat-openbsd \
    && rm -rf /var/lib/apt/lists/* \
    && pip install --no-cache-dir --require-hashes --requirement "/locks/$lock.lock" \
    && ln -sf bash /bin/sh \
    && useradd --system --uid 10001 --user-group tidings \
    && useradd --uid 1000 --user-group --groups root --shell /bin/bash appuser
COPY --from=build /wheels /wheels
RUN pip install --no-cache-dir --no-deps /wheels/*.whl && python -m tidings.image install tidings
USER 10001
WORKDIR /data
# Compose keeps this volume when it replaces a container.
VOLUME /data
ENV TIDINGS_SERVE_KAFKA_ENVIRONMENT=true \
    TIDINGS_SERVE_HTTP_FOLLOWS_LISTENERS=true \
    TIDINGS_SERVE_TABLES=$TABLES \
    TIDINGS_SERVE_READY_FILE=/dev/shm/tidings-ready.json
EXPOSE 9092 8081 8092 8181
HEALTHCHECK --interval=2s --timeout=5s --start-period=30s --retries=15 CMD ["tidings-healthcheck"]
ENTRYPOINT ["tidings-entrypoint"]
CMD ["serve"]
