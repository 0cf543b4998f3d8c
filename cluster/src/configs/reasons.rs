//! Reasons why some Kafka keys have no effect in Milena, and advice for those that are rejected.

/// Sizes of thread pools.
pub const THREADS: &str = "Milena has no thread pool of this kind";
/// How often a purgatory is cleaned.
pub const PURGATORY: &str = "Milena keeps no purgatory of waiting requests";
/// Tiered storage.
pub const TIERED: &str = "tiered storage is not served";
/// Listeners that open before the others.
pub const WITH_METADATA: &str =
    "controllers listen at once, and brokers as soon as they know the metadata";
/// Parts of Java's TLS.
pub const JAVA_TLS: &str = "chooses parts of Java's TLS, which Milena does not use";
/// Keystore and truststore formats.
pub const STORE_TYPE: &str = "the format is recognised by the content";
/// Kerberos.
pub const KERBEROS: &str = "Kerberos is not served";
/// OAuth.
pub const OAUTH: &str = "tokens come from a file or by client credentials, and are checked with a \
    key set";
/// Buffers and threads of coordinators.
pub const COORDINATOR: &str = "coordinators run on the threads of connections, without buffers";
/// Assignors of share groups.
pub const ONE_ASSIGNOR: &str = "share groups have one assignor, simple";
/// Settings of an assignor that Kafka does not have yet.
pub const STICKY_ASSIGNOR: &str = "the assignor sticky does not look at tags, as in Kafka";
/// Snapshots of idle share partitions.
pub const SNAPSHOTS: &str = "idle states are written again when they hold up too many old records";
/// Intervals of periodic expiry scans.
pub const ON_TIME: &str = "Milena acts at the time when something is due, without a scan";
/// Two-phase commit.
pub const TWO_PHASES: &str = "two-phase commit is not served";
/// Retries of requests that meet an open transaction.
pub const WAITS: &str = "a request waits for the transaction before it, without retries";
/// Windows of the rate at which replicas move within a broker.
pub const PACED_MOVES: &str = "moves between directories keep to their limit at every moment";
/// Reporters and samples of metrics.
pub const METRICS: &str = "metrics are served at /metrics, without reporters and samples";
/// Checkpoints that are written together.
pub const WITH_MARKS: &str = "it is written with the other checkpoints of a log";
/// Names of Java classes.
pub const PLUGIN: &str = "Java classes cannot be loaded";
/// Keys for Kafka's own tests.
pub const INTERNAL: &str = "internal to Kafka";
/// Everything else.
pub const UNUSED: &str = "Milena has nothing that this would change";

/// Policies for topics and configurations.
pub const NO_POLICY: &str =
    "Java classes cannot be loaded, so the policy would not hold; leave the key out";
/// Plug-ins that verify credentials or name users.
pub const NO_AUTHENTICATION_PLUGIN: &str = "Java classes cannot be loaded, so clients would not be \
    authenticated as this class does it; leave the key out, and see docs/authentication.md for \
    what is built in";
/// Providers and implementations of TLS.
pub const NO_TLS_PLUGIN: &str = "Java's security providers cannot be loaded, so their checks and \
    certifications would not apply; leave the key out";
/// Plug-ins for quotas.
pub const NO_QUOTAS: &str =
    "Java classes cannot be loaded, so no quota would hold; leave the key out";
