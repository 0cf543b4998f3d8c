//! The configuration that the Strimzi operator generates for a cluster.
//!
//! Controllers and brokers reach each other over TLS only.

use super::template::{KafkaConfiguration, NONE, SettingsTemplate};

const COMMON: SettingsTemplate = &[
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLPLANE-9090"),
    ("controller.quorum.voters", "0@localhost:{1:9090},1@localhost:{2:9090},2@localhost:{3:9090}"),
    (
        "listeners",
        "CONTROLPLANE-9090://0.0.0.0:{9090},REPLICATION-9091://0.0.0.0:{9091},\
         PLAIN-9092://0.0.0.0:{9092}",
    ),
    ("advertised.listeners", "REPLICATION-9091://localhost:{9091},PLAIN-9092://localhost:{9092}"),
    (
        "listener.security.protocol.map",
        "CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,PLAIN-9092:PLAINTEXT",
    ),
    ("inter.broker.listener.name", "REPLICATION-9091"),
    ("sasl.enabled.mechanisms", ""),
    ("ssl.endpoint.identification.algorithm", "HTTPS"),
    ("listener.name.controlplane-9090.ssl.client.auth", "required"),
    ("listener.name.controlplane-9090.ssl.keystore.type", "PEM"),
    ("listener.name.controlplane-9090.ssl.truststore.type", "PEM"),
    ("listener.name.replication-9091.ssl.client.auth", "required"),
    ("listener.name.replication-9091.ssl.keystore.type", "PEM"),
    ("listener.name.replication-9091.ssl.truststore.type", "PEM"),
    ("log.dirs", "{data}"),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("transaction.state.log.replication.factor", "3"),
];

pub const CONFIGURATIONS: &[KafkaConfiguration] = &[KafkaConfiguration {
    name: "Strimzi, three nodes",
    file: &[COMMON],
    nodes: &[&[&[("node.id", "0")]], &[&[("node.id", "1")]], &[&[("node.id", "2")]]],
    rejection: Some("ssl.keystore.location"),
    ..NONE
}];
