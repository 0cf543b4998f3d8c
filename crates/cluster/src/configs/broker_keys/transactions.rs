//! Transaction and idempotent producer settings.

use std::time::Duration;

use super::super::declaration::{boolean, int, short};
use super::super::key::keys;
use super::super::reasons::{ON_TIME, TWO_PHASES, UNUSED, WAITS};

keys! { TRANSACTIONS_KEYS =>
    /// How long a broker keeps trying to add a partition to a transaction.
    ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS: Duration =
        int("add.partitions.to.txn.retry.backoff.max.ms").default("100").at_least(0)
        .without_effect(WAITS);
    /// The backoff between attempts to add a partition to a transaction.
    ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS: Duration = int("add.partitions.to.txn.retry.backoff.ms")
        .default("20").at_least(1).without_effect(WAITS);
    /// How often to check for expired producer ids.
    PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS: Duration =
        int("producer.id.expiration.check.interval.ms").default("600000").at_least(1).internal()
        .without_effect(UNUSED);
    /// The state of an idempotent producer expires after it has written nothing for this long.
    PRODUCER_ID_EXPIRATION_MS: i64 = int("producer.id.expiration.ms").default("86400000")
        .at_least(1).at_run_time();
    /// How often to check for timed-out transactions.
    TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS: Duration =
        int("transaction.abort.timed.out.transaction.cleanup.interval.ms").default("10000")
        .at_least(1).without_effect(ON_TIME);
    /// The maximum transaction timeout that a producer may request.
    TRANSACTION_MAX_TIMEOUT_MS: i32 = int("transaction.max.timeout.ms").default("900000")
        .at_least(1);
    /// Verifies that a partition was added to a transaction before the transaction's records are
    /// written to it.
    TRANSACTION_PARTITION_VERIFICATION_ENABLE: bool =
        boolean("transaction.partition.verification.enable").default("true").at_run_time();
    /// How often to check for expired transactional ids.
    TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS: Duration =
        int("transaction.remove.expired.transaction.cleanup.interval.ms").default("3600000")
        .at_least(1).without_effect(ON_TIME);
    /// The read batch size when a coordinator loads transaction state.
    TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE: i32 = int("transaction.state.log.load.buffer.size")
        .default("5242880").at_least(1).without_effect(UNUSED);
    /// min.insync.replicas of __transaction_state.
    TRANSACTION_STATE_LOG_MIN_ISR: i32 = int("transaction.state.log.min.isr").default("2")
        .at_least(1);
    /// The number of partitions of __transaction_state. It cannot change once the topic exists.
    TRANSACTION_STATE_LOG_NUM_PARTITIONS: i32 = int("transaction.state.log.num.partitions")
        .default("50").at_least(1);
    /// The replication factor of __transaction_state.
    TRANSACTION_STATE_LOG_REPLICATION_FACTOR: i16 =
        short("transaction.state.log.replication.factor").default("3").at_least(1);
    /// The segment size of __transaction_state.
    TRANSACTION_STATE_LOG_SEGMENT_BYTES: u32 = int("transaction.state.log.segment.bytes")
        .default("104857600").at_least(1);
    /// Enables two-phase commit, in which a transaction waits for an external system without a
    /// timeout (KIP-939).
    TRANSACTION_TWO_PHASE_COMMIT_ENABLE: bool = boolean("transaction.two.phase.commit.enable")
        .default("false").without_effect(TWO_PHASES);
    /// A transactional id expires after it has been unused for this long.
    TRANSACTIONAL_ID_EXPIRATION_MS: Duration = int("transactional.id.expiration.ms")
        .default("604800000").at_least(1);
}
