# Debian's PostgreSQL, with the variables and the volume of the official image.
FROM tidings-test-base
RUN ln -sf /usr/lib/postgresql/*/bin/* /usr/local/bin/ && install -d -o postgres -m 700 /var/lib/postgresql/19 /var/lib/postgresql/19/docker
USER postgres
ENV PGDATA=/var/lib/postgresql/19/docker PG_MAJOR=19 PGHOST=/tmp
STOPSIGNAL SIGINT
CMD set -e; \
    if [ ! -f "$PGDATA/PG_VERSION" ]; then \
      echo "$POSTGRES_PASSWORD" > /tmp/password; \
      initdb --no-sync --username="$POSTGRES_USER" --auth=scram-sha-256 \
        --pwfile="${POSTGRES_PASSWORD_FILE:-/tmp/password}"; \
      echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"; \
      echo "CREATE DATABASE $POSTGRES_USER" | postgres --single postgres; \
    fi; \
    exec postgres -h '*' -k /tmp
