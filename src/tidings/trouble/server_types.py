"""The one table of the databases and brokers that trouble recognizes."""

from typing import NamedTuple

from tidings.system import extras

POSTGRESQL, MYSQL, MONGODB, REDIS = "postgresql", "mysql", "mongodb", "redis"
"""The protocols of the databases that trouble can copy and compare."""


class ServerType(NamedTuple):
    """A kind of server that stores data, and the signs by which it is recognized."""

    name: str
    ports: tuple[int, ...]
    """Its usual ports. The first is the default in addresses."""
    schemes: tuple[str, ...] = ()
    """The schemes of its URLs. Messages use the first."""
    tls_schemes: tuple[str, ...] = ()
    other_ports: tuple[int, ...] = ()
    """The ports at which the same server speaks another protocol."""
    programs: tuple[str, ...] = ()
    proxies: tuple[str, ...] = ()
    """The programs that speak its protocol, but store nothing themselves."""
    images: str = ""
    """A regular expression for the names of its container images."""
    socket: str = ""
    """A regular expression for the file name of its Unix socket."""
    is_durable: bool = False
    """Whether its container is known to keep all data across a restart."""
    driver: extras.Extra | None = None
    login_database: str = ""
    """A database that every server has."""
    system_databases: tuple[str, ...] = ()


COPYABLE = {
    POSTGRESQL: ServerType(
        "PostgreSQL",
        ports=(5432,),
        schemes=("postgres", "postgresql", "pgsql"),
        programs=("postgres",),
        proxies=("pgbouncer",),
        images="postgres(ql)?|postgis|pgvector|timescaledb(-ha)?|example-postgres",
        socket=r"\.s\.PGSQL\.\d+",
        is_durable=True,
        driver=extras.POSTGRES,
        login_database="postgres",
    ),
    MYSQL: ServerType(
        "MySQL",
        ports=(3306,),
        schemes=("mysql", "mysql2", "mariadb"),
        other_ports=(33060,),  # the X protocol
        programs=("mysqld", "mariadbd"),
        images="mysql(-server)?|mariadb|example-mysql",
        socket=r"(?:mysql|mariadb).*\.sock",
        is_durable=True,
        driver=extras.MYSQL,
        login_database="mysql",
        system_databases=("mysql", "sys", "information_schema", "performance_schema"),
    ),
    MONGODB: ServerType(
        "MongoDB",
        ports=(27017,),
        schemes=("mongodb",),
        programs=("mongod",),
        proxies=("mongos",),
        images="mongo(db)?(-community-server)?",
        socket=r"mongodb.*\.sock",
        is_durable=True,
        driver=extras.MONGODB,
        login_database="admin",
        system_databases=("admin", "config", "local"),
    ),
    REDIS: ServerType(
        "Redis",
        ports=(6379,),
        schemes=("redis", "valkey"),
        tls_schemes=("rediss",),
        other_ports=(8001,),  # the dashboard of Redis Stack
        programs=("redis-server", "valkey-server"),
        images="redis(-stack(-server)?)?|valkey|keydb",
        socket=r"(?:redis|valkey).*\.sock",
        driver=extras.REDIS,
        login_database="0",
    ),
}
"""The servers that `--database` supports, by protocol."""

KAFKA = ServerType("Kafka", ports=(9092, 9093, 9094, 9096, 9098, 19092, 29092))

STORES = (
    *COPYABLE.values(),
    ServerType("SQL Server", (1433,), ("sqlserver",), is_durable=True),
    ServerType("Oracle", (1521,), is_durable=True),
    ServerType("Cassandra", (9042,), is_durable=True),
    ServerType("CockroachDB", (26257,), is_durable=True),
    ServerType("ClickHouse", (8123,)),
    ServerType("Elasticsearch", (9200,)),
    ServerType("RabbitMQ", (5672,), ("amqp",)),
    ServerType("Memcached", (11211,)),
    ServerType("Neo4j", (7687,)),
    ServerType("NATS", (4222,)),
)
"""The servers besides Kafka in which an application may keep its results."""
