"""The environment variables in which applications look for a broker and a schema registry."""

BROKER_VARIABLES = (
    "KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_CLOUD_STREAM_KAFKA_BINDER_BROKERS",
    "KAFKA_BOOTSTRAP_SERVER",
    "KAFKA_BOOTSTRAP",
    "KAFKA_BROKERS",
    "KAFKA_BROKER",
    "BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_CONSUMER_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_PRODUCER_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_STREAMS_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_PROPERTIES_BOOTSTRAP_SERVERS",
    "SPRING_EMBEDDED_KAFKA_BROKERS",
)
"""The variables for the broker's address. Quarkus, Micronaut and many others read the first, and
Spring the next two. Five more are common in examples. Spring's properties for one kind of client
override its general one, and suites that were written for an embedded broker refer to the last."""

SPRING_REFERENCES = dict.fromkeys(
    (
        "SPRING_KAFKA_CONSUMER_BOOTSTRAPSERVERS",
        "SPRING_KAFKA_PRODUCER_BOOTSTRAPSERVERS",
        "SPRING_KAFKA_STREAMS_BOOTSTRAPSERVERS",
        "SPRING_KAFKA_ADMIN_PROPERTIES_BOOTSTRAP_SERVERS",
    ),
    "${spring.kafka.bootstrap-servers}",
)
"""Variables that make every client of a test suite follow Spring's general property, which a test
may set to a broker of its own. Spring prefers these spellings to those in `BROKER_VARIABLES`."""

REGISTRY_VARIABLES = (
    "SCHEMA_REGISTRY_URL",
    "KAFKA_SCHEMA_REGISTRY_URL",
    "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL",
    "SPRING_CLOUD_STREAM_KAFKA_BINDER_CONFIGURATION_SCHEMA_REGISTRY_URL",
    "MP_MESSAGING_CONNECTOR_SMALLRYE_KAFKA_SCHEMA_REGISTRY_URL",
)
"""The variables for the schema registry's URL: the customary one, then Micronaut's, two of Spring,
and that of Quarkus."""

RESET_VARIABLE = "TIDINGS_RESET_URL"
"""The variable for the URL at which a test suite empties the broker."""
