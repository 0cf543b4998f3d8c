//! Keys of the metadata quorum and its log.

use std::time::Duration;

use super::super::declaration::{boolean, int, list, long, string};
use super::super::key::keys;
use super::super::reasons::{INTERNAL, UNUSED};

keys! { QUORUM_KEYS =>
    /// Names of the listeners that belong to the controllers.
    CONTROLLER_LISTENER_NAMES: Vec<String> = list("controller.listener.names");
    /// Events of the controller that take longer are logged.
    CONTROLLER_PERFORMANCE_ALWAYS_LOG_THRESHOLD_MS: Duration =
        long("controller.performance.always.log.threshold.ms").default("2000").at_least(0)
        .internal().without_effect(INTERNAL);
    /// How often the performance of the controller is logged.
    CONTROLLER_PERFORMANCE_SAMPLE_PERIOD_MS: Duration =
        long("controller.performance.sample.period.ms").default("60000").at_least(100).internal()
        .without_effect(INTERNAL);
    /// How long the active controller gathers records until it syncs them, all at once. Where this
    /// is not set, it waits for none, and what comes during a sync shares the next one.
    CONTROLLER_QUORUM_APPEND_LINGER_MS: Duration = int("controller.quorum.append.linger.ms")
        .default("25").at_least(0);
    /// A controller makes itself a voter (KIP-1186). Where this is not set, a node that was started
    /// with --join does so while fewer than three vote.
    CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: bool = boolean("controller.quorum.auto.join.enable")
        .default("false");
    /// Addresses of controllers where a node finds the quorum (KIP-853).
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: Vec<String> = list("controller.quorum.bootstrap.servers")
        .default("").not_empty();
    /// The longest pause until a candidate calls another election. Where this is not set, voters
    /// wait by a rank that all of them know.
    CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS: Duration =
        int("controller.quorum.election.backoff.max.ms").default("1000").at_least(0);
    /// How long a candidate waits for votes until it calls the next election.
    CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS: Duration = int("controller.quorum.election.timeout.ms")
        .default("1000").at_least(0);
    /// The most bytes in one fetch between members of the quorum.
    CONTROLLER_QUORUM_FETCH_MAX_BYTES: i32 = int("controller.quorum.fetch.max.bytes")
        .default("1048576").at_least(1);
    /// The most bytes in one fetch of a snapshot.
    CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES: i32 =
        int("controller.quorum.fetch.snapshot.max.bytes").default("1048576").at_least(1);
    /// A voter that heard nothing from the leader for so long calls an election. Where this is not
    /// set, it does so sooner if the leader does not respond to probes either.
    CONTROLLER_QUORUM_FETCH_TIMEOUT_MS: Duration = int("controller.quorum.fetch.timeout.ms")
        .default("2000").at_least(0);
    /// How long a request between members of the quorum may take.
    CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS: Duration = int("controller.quorum.request.timeout.ms")
        .default("2000").at_least(0);
    /// The pause until a failed request between members of the quorum is repeated.
    CONTROLLER_QUORUM_RETRY_BACKOFF_MS: Duration = int("controller.quorum.retry.backoff.ms")
        .default("20").at_least(0);
    /// The voters of a quorum that does not change, as id@host:port.
    CONTROLLER_QUORUM_VOTERS: Vec<String> = list("controller.quorum.voters").default("")
        .not_empty();
    /// How long a request of a broker to the controller may take.
    CONTROLLER_SOCKET_TIMEOUT_MS: Duration = int("controller.socket.timeout.ms").default("30000")
        .without_effect(UNUSED);
    /// Test only.
    INTERNAL_METADATA_DELETE_DELAY_MILLIS: Duration = long("internal.metadata.delete.delay.millis")
        .default("60000").internal().without_effect(INTERNAL);
    /// Test only.
    INTERNAL_METADATA_LOG_SEGMENT_BYTES: Option<i32> = int("internal.metadata.log.segment.bytes")
        .internal().without_effect(INTERNAL);
    /// Test only.
    INTERNAL_METADATA_MAX_BATCH_SIZE_IN_BYTES: i32 =
        int("internal.metadata.max.batch.size.in.bytes").default("8388608").internal()
        .without_effect(INTERNAL);
    /// The directory of the metadata log, where it is not the first data directory.
    METADATA_LOG_DIR: Option<String> = string("metadata.log.dir");
    /// Writes a snapshot of the metadata after so many bytes.
    METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS: u64 =
        long("metadata.log.max.record.bytes.between.snapshots").default("20971520").at_least(1);
    /// Writes a snapshot of the metadata after this time; 0 leaves it to the bytes.
    METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS: Duration = long("metadata.log.max.snapshot.interval.ms")
        .default("3600000").at_least(0);
    /// The largest segment of the metadata log.
    METADATA_LOG_SEGMENT_BYTES: u32 = int("metadata.log.segment.bytes").default("1073741824")
        .at_least(8 << 20);
    /// How old a segment of the metadata log may get until the next one begins.
    METADATA_LOG_SEGMENT_MS: Duration = long("metadata.log.segment.ms").default("604800000");
    /// An active controller that has nothing to write appends an empty record after this time,
    /// so that monitors see the metadata log grow. Where this is not set, or 0, it appends none,
    /// and an idle cluster writes nothing.
    METADATA_MAX_IDLE_INTERVAL_MS: Duration = int("metadata.max.idle.interval.ms").default("500")
        .at_least(0);
    /// How much the metadata log and its snapshots may take until the oldest are deleted; a
    /// negative number means without limit. The two newest snapshots stay, with the log behind
    /// them.
    METADATA_MAX_RETENTION_BYTES: i64 = long("metadata.max.retention.bytes").default("104857600");
    /// How long snapshots of the metadata are kept, with the log behind them; a negative number
    /// means for ever. The two newest snapshots stay.
    METADATA_MAX_RETENTION_MS: i64 = long("metadata.max.retention.ms").default("604800000");
    /// Test only.
    SERVER_MAX_STARTUP_TIME_MS: Duration = long("server.max.startup.time.ms")
        .default("9223372036854775807").at_least(0).internal().without_effect(INTERNAL);
    /// Serves versions of requests that are not released.
    UNSTABLE_API_VERSIONS_ENABLE: bool = boolean("unstable.api.versions.enable").default("false")
        .internal().without_effect(INTERNAL);
    /// Allows levels of features that are not released.
    UNSTABLE_FEATURE_VERSIONS_ENABLE: bool = boolean("unstable.feature.versions.enable")
        .default("false").internal().without_effect(INTERNAL);
}
