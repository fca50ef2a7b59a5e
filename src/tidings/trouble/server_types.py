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
    first_request: bytes = b""
    """A regular expression for a connection's first bytes, if the client speaks first."""
    greeting: bytes = b""
    """A regular expression for a connection's first bytes, if the server speaks first."""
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
        first_request=rb"\0\0\0\x08\x04\xd2\x16[\x2f\x30]|\0\0..\0\x03\0.(?:.*\0)?user\0",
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
        greeting=rb".\0\0\0\x0a\d+\.\d+",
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
        first_request=rb"..\0\0....\0{4}[\xd4\xdd]\x07\0\0",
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
        first_request=rb"\*\d+\r\n\$",
        driver=extras.REDIS,
        login_database="0",
    ),
}
"""The servers that `--database` supports, by protocol."""

KAFKA = ServerType(
    "Kafka",
    ports=(9092, 9093, 9094, 9096, 9098, 19092, 29092),
    # ApiVersions, Metadata, FindCoordinator or SaslHandshake, and then a client id.
    first_request=rb"\0\0..\0[\x12\x03\x0a\x11]\0[\0-\x1f]....(?:\0|\xff\xff)",
)

STORES = (
    *COPYABLE.values(),
    ServerType(
        "SQL Server", (1433,), ("sqlserver",), first_request=rb"\x12\x01..\0\0.\0", is_durable=True
    ),
    ServerType(
        "Oracle", (1521,), first_request=rb"..\0\0\x01.\0\0.*\(DESCRIPTION=", is_durable=True
    ),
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

FENCED = tuple(server for server in (*STORES, KAFKA) if server.first_request or server.greeting)
"""The servers that an application may use only if an option names them.

These are the servers whose protocol can be recognized at any port.
"""
