//! The environments of container images for Apache Kafka.
//!
//! They come from the compose files of Apache Kafka, Confluent and Bitnami, and from
//! Testcontainers.

use super::template::{KafkaConfiguration, NONE, SettingsTemplate};

/// The variables in nearly every compose file.
const COMMON: SettingsTemplate = &[
    ("KAFKA_LOG_DIRS", "{data}"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
    ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
];

const CLUSTER: SettingsTemplate = &[("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw")];

/// Listeners for brokers, for clients on the host, and for controllers.
const LISTENERS: SettingsTemplate = &[
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    ),
];

const ADVERTISED: (&str, &str) = (
    "KAFKA_ADVERTISED_LISTENERS",
    "PLAINTEXT://localhost:{19092},PLAINTEXT_HOST://localhost:{9092}",
);

/// A node with both roles.
const COMBINED: SettingsTemplate = &[
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_LISTENERS", "CONTROLLER://:{9093},PLAINTEXT_HOST://:{9092},PLAINTEXT://:{19092}"),
    ADVERTISED,
];

const CONTROLLER: SettingsTemplate = &[
    ("KAFKA_PROCESS_ROLES", "controller"),
    ("KAFKA_LISTENERS", "CONTROLLER://:{9093}"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
];

const BROKER: SettingsTemplate = &[
    ("KAFKA_PROCESS_ROLES", "broker"),
    ("KAFKA_LISTENERS", "PLAINTEXT://:{19092},PLAINTEXT_HOST://:{9092}"),
    ADVERTISED,
];

const VOTER: (&str, &str) = ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:{1:9093}");
const VOTERS: SettingsTemplate = &[(
    "KAFKA_CONTROLLER_QUORUM_VOTERS",
    "1@localhost:{1:9093},2@localhost:{2:9093},3@localhost:{3:9093}",
)];

/// A dynamic quorum, with the arguments for the tool that formats directories.
const SERVERS: SettingsTemplate = &[
    (
        "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS",
        "localhost:{1:9093},localhost:{2:9093},localhost:{3:9093}",
    ),
    (
        "STORAGE_FORMAT_ARGS",
        "--initial-controllers 1@localhost:{1:9093}:1kAEUiavFNA51a9ULJXkYg,\
         2@localhost:{2:9093}:PXGwIzzud543yD-NPVRZhw,3@localhost:{3:9093}:llIB5TSJAXI8pYOaBw1QHw",
    ),
];

const TESTCONTAINERS: SettingsTemplate = &[
    (
        "KAFKA_LISTENERS",
        "PLAINTEXT://0.0.0.0:{9092},BROKER://0.0.0.0:{9093},CONTROLLER://0.0.0.0:{9094}",
    ),
    ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:{9092},BROKER://localhost:{9093}"),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:{9094}"),
    ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
    ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
    ("KAFKA_NODE_ID", "1"),
];

/// The variables in Bitnami's compose files.
const BITNAMI: SettingsTemplate = &[
    ("KAFKA_CFG_LOG_DIRS", "{data}"),
    ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
    ("KAFKA_CFG_LISTENERS", "PLAINTEXT://:{9092},CONTROLLER://:{9093}"),
    ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://:{9092}"),
    ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
    ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"),
    ("ALLOW_PLAINTEXT_LISTENER", "yes"),
    ("KAFKA_ENABLE_KRAFT", "yes"),
    ("BITNAMI_DEBUG", "true"),
];

const BITNAMI_CLUSTER: SettingsTemplate = &[
    ("KAFKA_KRAFT_CLUSTER_ID", "abcdefghijklmnopqrstuv"),
    (
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS",
        "0@localhost:{1:9093},1@localhost:{2:9093},2@localhost:{3:9093}",
    ),
    ("KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR", "3"),
    ("KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "3"),
    ("KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR", "2"),
];

/// The keys for the encrypted listeners in Apache Kafka's compose files.
const KEYS: SettingsTemplate = &[
    ("KAFKA_SSL_KEYSTORE_FILENAME", "kafka01.keystore.jks"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "kafka_keystore_creds"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "kafka_ssl_key_creds"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "kafka.truststore.jks"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "kafka_truststore_creds"),
    ("KAFKA_SSL_CLIENT_AUTH", "required"),
    ("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", ""),
];

pub const CONFIGURATIONS: &[KafkaConfiguration] = &[
    KafkaConfiguration {
        name: "apache/kafka, single-node/plaintext",
        environment: &[COMMON, CLUSTER, LISTENERS, COMBINED],
        nodes: &[&[&[("KAFKA_NODE_ID", "1"), VOTER]]],
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, single-node/ssl",
        environment: &[COMMON, CLUSTER, KEYS],
        nodes: &[&[&[
            ("KAFKA_NODE_ID", "1"),
            VOTER,
            ("KAFKA_PROCESS_ROLES", "broker,controller"),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL",
            ),
            ("KAFKA_LISTENERS", "SSL://:{9092},CONTROLLER://:{9093},SSL-INTERNAL://:{19093}"),
            (
                "KAFKA_ADVERTISED_LISTENERS",
                "SSL://localhost:{9092},SSL-INTERNAL://localhost:{19093}",
            ),
            ("KAFKA_INTER_BROKER_LISTENER_NAME", "SSL-INTERNAL"),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ]]],
        rejection: Some("ssl.keystore.location"),
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, single-node/sasl_plaintext",
        environment: &[COMMON, CLUSTER],
        nodes: &[&[&[
            ("KAFKA_NODE_ID", "1"),
            VOTER,
            ("KAFKA_PROCESS_ROLES", "broker,controller"),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,\
                 SASL_PLAINTEXT_HOST:SASL_PLAINTEXT",
            ),
            (
                "KAFKA_LISTENERS",
                "CONTROLLER://:{9093},SASL_PLAINTEXT_HOST://:{9092},SASL_PLAINTEXT://:{19092}",
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS",
                "SASL_PLAINTEXT_HOST://localhost:{9092},SASL_PLAINTEXT://localhost:{19092}",
            ),
            ("KAFKA_INTER_BROKER_LISTENER_NAME", "SASL_PLAINTEXT"),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
            ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
            ("KAFKA_OPTS", "-Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf"),
        ]]],
        rejection: Some("plain.sasl.jaas.config"),
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, single-node/file-input",
        file: &[&[
            (
                "advertised.listeners",
                "PLAINTEXT_HOST://localhost:{9092},SSL://localhost:{9094},\
                 PLAINTEXT://localhost:{19092}",
            ),
            ("controller.listener.names", "CONTROLLER"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
            ),
            ("log.dirs", "{data}"),
            ("offsets.topic.replication.factor", "1"),
            ("process.roles", "broker"),
            ("ssl.client.auth", "required"),
            ("ssl.keystore.location", "/etc/kafka/secrets/kafka01.keystore.jks"),
            ("ssl.truststore.location", "/etc/kafka/secrets/kafka.truststore.jks"),
            ("transaction.state.log.min.isr", "1"),
            ("transaction.state.log.replication.factor", "1"),
        ]],
        environment: &[
            CLUSTER,
            &[
                ("KAFKA_NODE_ID", "1"),
                VOTER,
                (
                    "KAFKA_LISTENERS",
                    "PLAINTEXT_HOST://:{9092},SSL://:{9094},CONTROLLER://:{9093},\
                     PLAINTEXT://:{19092}",
                ),
                ("KAFKA_PROCESS_ROLES", "broker,controller"),
            ],
        ],
        rejection: Some("ssl.keystore.location"),
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, cluster/combined/plaintext",
        environment: &[COMMON, CLUSTER, LISTENERS, COMBINED, VOTERS],
        nodes: &[
            &[&[("KAFKA_NODE_ID", "1")]],
            &[&[("KAFKA_NODE_ID", "2")]],
            &[&[("KAFKA_NODE_ID", "3")]],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, cluster/combined/dynamic_quorum",
        environment: &[COMMON, CLUSTER, LISTENERS, COMBINED, SERVERS],
        nodes: &[
            &[&[("KAFKA_NODE_ID", "1")]],
            &[&[("KAFKA_NODE_ID", "2")]],
            &[&[("KAFKA_NODE_ID", "3")]],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, cluster/isolated/plaintext",
        environment: &[COMMON, CLUSTER, VOTERS],
        nodes: &[
            &[CONTROLLER, &[("KAFKA_NODE_ID", "1")]],
            &[CONTROLLER, &[("KAFKA_NODE_ID", "2")]],
            &[CONTROLLER, &[("KAFKA_NODE_ID", "3")]],
            &[BROKER, LISTENERS, &[("KAFKA_NODE_ID", "4")]],
            &[BROKER, LISTENERS, &[("KAFKA_NODE_ID", "5")]],
            &[BROKER, LISTENERS, &[("KAFKA_NODE_ID", "6")]],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "apache/kafka, cluster/isolated/dynamic_quorum",
        environment: &[COMMON, CLUSTER, SERVERS],
        nodes: &[
            &[CONTROLLER, &[("KAFKA_NODE_ID", "1")]],
            &[CONTROLLER, &[("KAFKA_NODE_ID", "2")]],
            &[CONTROLLER, &[("KAFKA_NODE_ID", "3")]],
            &[BROKER, LISTENERS, &[("KAFKA_NODE_ID", "4")]],
            &[BROKER, LISTENERS, &[("KAFKA_NODE_ID", "5")]],
            &[BROKER, LISTENERS, &[("KAFKA_NODE_ID", "6")]],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "Testcontainers with apache/kafka and confluentinc/cp-kafka",
        environment: &[COMMON, CLUSTER, TESTCONTAINERS],
        ..NONE
    },
    KafkaConfiguration {
        name: "Testcontainers with confluentinc/confluent-local",
        environment: &[
            COMMON,
            TESTCONTAINERS,
            &[
                ("CLUSTER_ID", "test-cluster"),
                ("KAFKA_BROKER_ID", "1"),
                ("KAFKA_REST_BOOTSTRAP_SERVERS", "PLAINTEXT://0.0.0.0:{9092}"),
            ],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "confluentinc/cp-kafka, cp-all-in-one",
        environment: &[
            COMMON,
            LISTENERS,
            &[
                ("CLUSTER_ID", "MkU3OEVBNTcwNTJENDM2Qk"),
                ("KAFKA_NODE_ID", "1"),
                VOTER,
                ("KAFKA_PROCESS_ROLES", "broker,controller"),
                (
                    "KAFKA_LISTENERS",
                    "PLAINTEXT://localhost:{19092},CONTROLLER://localhost:{9093},\
                 PLAINTEXT_HOST://0.0.0.0:{9092}",
                ),
                ADVERTISED,
                ("KAFKA_JMX_PORT", "9101"),
                ("KAFKA_JMX_HOSTNAME", "localhost"),
            ],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "confluentinc/cp-kafka with ZooKeeper, with advertised listeners only",
        environment: &[
            COMMON,
            &[
                ("KAFKA_BROKER_ID", "1"),
                ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181"),
                (
                    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                    "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
                ),
                ADVERTISED,
                ("KAFKA_JMX_PORT", "9101"),
            ],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "confluentinc/confluent-local",
        environment: &[COMMON, CLUSTER, LISTENERS, COMBINED],
        nodes: &[&[&[
            ("KAFKA_NODE_ID", "1"),
            VOTER,
            ("KAFKA_REST_HOST_NAME", "rest-proxy"),
            ("KAFKA_REST_BOOTSTRAP_SERVERS", "localhost:{19092}"),
            ("KAFKA_REST_LISTENERS", "http://0.0.0.0:8082"),
        ]]],
        ..NONE
    },
    KafkaConfiguration {
        name: "bitnami/kafka",
        environment: &[BITNAMI],
        nodes: &[&[&[
            ("KAFKA_CFG_NODE_ID", "0"),
            ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "0@localhost:{9093}"),
        ]]],
        ..NONE
    },
    KafkaConfiguration {
        name: "bitnami/kafka, three nodes",
        environment: &[BITNAMI, BITNAMI_CLUSTER],
        nodes: &[
            &[&[("KAFKA_CFG_NODE_ID", "0")]],
            &[&[("KAFKA_CFG_NODE_ID", "1")]],
            &[&[("KAFKA_CFG_NODE_ID", "2")]],
        ],
        ..NONE
    },
];
