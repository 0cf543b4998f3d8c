//! The configuration files in Apache Kafka's `config`, including the older ones in `config/kraft`.

use super::template::{KafkaConfiguration, NONE, SettingsTemplate};

const COMMON: SettingsTemplate = &[
    ("log.dirs", "{data}"),
    // Kafka takes this from the tool that formats its directories.
    ("cluster.id", "4L6g3nShT-eMCtK--X86sw"),
    ("num.partitions", "1"),
    ("num.network.threads", "3"),
    ("num.io.threads", "8"),
    ("num.recovery.threads.per.data.dir", "1"),
    ("socket.send.buffer.bytes", "102400"),
    ("socket.receive.buffer.bytes", "102400"),
    ("socket.request.max.bytes", "104857600"),
    ("log.retention.hours", "168"),
    ("log.retention.check.interval.ms", "300000"),
    ("log.segment.bytes", "1073741824"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("controller.listener.names", "CONTROLLER"),
];

const LISTENERS: SettingsTemplate = &[
    ("inter.broker.listener.name", "PLAINTEXT"),
    (
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
         SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
    ),
];

/// Additional settings in `server.properties`.
const COMBINED: SettingsTemplate = &[
    ("process.roles", "broker,controller"),
    ("listeners", "PLAINTEXT://:{9092},CONTROLLER://:{9093}"),
    ("advertised.listeners", "PLAINTEXT://localhost:{9092},CONTROLLER://localhost:{9093}"),
];

const FIRST: (&str, &str) = ("controller.quorum.bootstrap.servers", "localhost:{1:9093}");
const ALL: (&str, &str) = (
    "controller.quorum.bootstrap.servers",
    "localhost:{1:9093},localhost:{2:9093},localhost:{3:9093}",
);

const CONTROLLER: SettingsTemplate = &[
    ("process.roles", "controller"),
    ("listeners", "CONTROLLER://:{9093}"),
    ("advertised.listeners", "CONTROLLER://localhost:{9093}"),
];

const BROKER_ALONE: SettingsTemplate = &[
    ("process.roles", "broker"),
    ("listeners", "PLAINTEXT://localhost:{9092}"),
    ("advertised.listeners", "PLAINTEXT://localhost:{9092}"),
];

pub const CONFIGURATIONS: &[KafkaConfiguration] = &[
    KafkaConfiguration {
        name: "Apache Kafka 4, server.properties",
        file: &[COMMON, LISTENERS, COMBINED],
        nodes: &[&[&[("node.id", "1"), FIRST]]],
        ..NONE
    },
    KafkaConfiguration {
        name: "Apache Kafka 4, server.properties on three nodes",
        file: &[COMMON, LISTENERS, COMBINED],
        nodes: &[
            &[&[("node.id", "1"), ALL]],
            &[&[("node.id", "2"), ALL]],
            &[&[("node.id", "3"), ALL]],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "Apache Kafka 4, controller.properties and broker.properties",
        file: &[COMMON],
        nodes: &[
            &[CONTROLLER, &[("node.id", "1"), FIRST]],
            &[BROKER_ALONE, LISTENERS, &[("node.id", "2"), FIRST]],
        ],
        ..NONE
    },
    KafkaConfiguration {
        name: "Apache Kafka 3, kraft/server.properties",
        file: &[COMMON, LISTENERS, COMBINED],
        nodes: &[&[&[("node.id", "1"), ("controller.quorum.voters", "1@localhost:{9093}")]]],
        ..NONE
    },
];
