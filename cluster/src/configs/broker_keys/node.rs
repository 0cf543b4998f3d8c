//! Keys of the node itself.

use std::time::Duration;

use super::super::declaration::{boolean, double, int, list, long, string};
use super::super::key::keys;
use super::super::reasons::THREADS;
use super::super::values::RecordValidation;

keys! { NODE_KEYS =>
    /// Threads for background tasks.
    BACKGROUND_THREADS: i32 = int("background.threads").default("10").at_least(1).at_run_time()
        .without_effect(THREADS);
    /// How often a broker tells the controller that it is alive.
    BROKER_HEARTBEAT_INTERVAL_MS: Duration = int("broker.heartbeat.interval.ms").default("2000");
    /// The older name of node.id.
    BROKER_ID: i32 = int("broker.id").default("-1");
    /// The rack or zone of this broker: replicas are spread over racks, and consumers read from
    /// their own.
    BROKER_RACK: Option<String> = string("broker.rack");
    /// A broker that sends no heartbeat for this long is fenced: it leads no partition until it
    /// sends one again. Where this is not set, partitions continue without a frozen broker within
    /// two seconds.
    BROKER_SESSION_TIMEOUT_MS: Duration = int("broker.session.timeout.ms").default("9000");
    /// The id that a cluster gets at its first start; without it one is generated.
    CLUSTER_ID: Option<String> = string("cluster.id").unlisted();
    /// Names of sources for values that are written as ${name:place:key}.
    CONFIG_PROVIDERS: Vec<String> = list("config.providers").default("");
    /// Hands over the leadership of partitions before the broker stops.
    CONTROLLED_SHUTDOWN_ENABLE: bool = boolean("controlled.shutdown.enable").default("true");
    /// A broker that cannot join its cluster within this time ends.
    INITIAL_BROKER_REGISTRATION_TIMEOUT_MS: Duration = int("initial.broker.registration.timeout.ms")
        .default("60000");
    /// The topic that gets the events of the audit log, too: who was refused what, and who changed
    /// what. It is created if it is missing. Set it on all nodes.
    MILENA_AUDIT_TOPIC: Option<String> = string("milena.audit.topic").unlisted();
    /// How long the certificate of a node is valid that `milena serve --secure` has made. The node
    /// renews it after a third of that time, and at each start.
    MILENA_CERTIFICATE_LIFETIME_MS: Duration = long("milena.certificate.lifetime.ms")
        .default("7776000000").at_least(1000).unlisted();
    /// Tells a client that reaches another node or cluster than it means to (Kafka's clients from
    /// 4.4 on say which) to start again from its bootstrap servers. Switch it off where one address
    /// leads to several nodes: behind a balancer or a forwarded port.
    MILENA_CLUSTER_CHECK_ENABLE: bool = boolean("milena.cluster.check.enable").default("true")
        .unlisted();
    /// The OpenTelemetry collector that receives metrics and traces, as http://HOST:4318 or
    /// https://HOST:4318. Takes precedence over OTEL_EXPORTER_OTLP_ENDPOINT.
    MILENA_OTLP_ENDPOINT: Option<String> = string("milena.otlp.endpoint").unlisted();
    /// How far a client's batch is checked before it is stored: every record in it (records), or
    /// its header and checksum (batch).
    MILENA_RECORD_VALIDATION: RecordValidation = string("milena.record.validation")
        .default("records").one_of(&["records", "batch"]).unlisted();
    /// How long a share group without members is kept with its offsets; -1 keeps it until somebody
    /// deletes it, as Kafka does.
    MILENA_SHARE_GROUP_RETENTION_MS: i64 = long("milena.share.group.retention.ms").default("-1")
        .at_least(-1).unlisted();
    /// The fraction of requests that are traced, from 0 to 1. Records with the traceparent header
    /// of a sampled trace are always traced. Needs a collector, and takes precedence over
    /// OTEL_TRACES_SAMPLER.
    MILENA_TRACES_SAMPLE_RATIO: f64 = double("milena.traces.sample.ratio").default("0")
        .fraction(0.0, 1.0).unlisted();
    /// The id of this node, unique among brokers and controllers.
    NODE_ID: Option<i32> = int("node.id").at_least(0);
    /// What this node is: broker, controller or both.
    PROCESS_ROLES: Vec<String> = list("process.roles").default("broker,controller")
        .one_or_more_of(&["broker", "controller"]);
}
