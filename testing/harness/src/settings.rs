//! Settings that many tests give their nodes.

pub const HTTP: &str = "http.listeners=http://127.0.0.1:0";
pub const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Lets clients that do not authenticate administer a node that has an authorizer.
pub const ANONYMOUS_ADMIN: &str = "super.users=User:ANONYMOUS";
/// A listener without authentication, and `SASL_PLAINTEXT`.
pub const SASL_LISTENERS: &str = "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0";
/// The users `alice` and `bob` of the listener `SASL_PLAINTEXT`, whose password is `pw`.
pub const PLAIN_USERS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required \
    user_alice=\"pw\" user_bob=\"pw\";";
/// A broker that stalls briefly stays in sync and keeps leading.
pub const STABLE_LEADERS: &str = "milena.fault.detection.enable=false";
/// For a test in which no node fails: a starved machine causes neither an election nor a failover.
pub const NO_FAILOVER: [&str; 3] =
    [STABLE_LEADERS, "broker.session.timeout.ms=60000", "controller.quorum.fetch.timeout.ms=30000"];
/// Gives a new topic a leader on each of three nodes, and a replica of every partition.
pub const SPREAD_TOPICS: [&str; 2] = ["num.partitions=3", "default.replication.factor=3"];
/// Makes the scrubber find damage within a second.
pub const FAST_SCRUBBER: [&str; 2] =
    ["milena.log.scrub.bytes.per.second=1000000000", "milena.log.scrub.interval.ms=300"];
/// What the nodes of the quick tests have: creating 50 logs costs more than most tests do.
pub const SMALL_INTERNAL_TOPICS: [&str; 3] = [
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=3",
];
