//! Every state file: its name, its scope, its frame, what it survives, and what its loss means.

use super::declaration::FileScope::{DataDirectory, Log};
use super::declaration::OnMove::{Copied, Dropped, Rewritten};
use super::declaration::StateFile;
use crate::disk::checkpoint::DurabilityLevel;
use crate::disk::state_file::Frame;

macro_rules! declare {
    ($(
        $id:ident = $name:literal, $scope:expr, $frame:ident, $survives:ident,
        missing: $missing:literal,
        damaged: $damaged:literal;
    )*) => {
        $(
            #[doc = concat!("`", $name, "`. If it is missing: ", $missing, ".")]
            pub const $id: StateFile = StateFile {
                name: $name,
                scope: $scope,
                frame: Frame::$frame,
                survives: DurabilityLevel::$survives,
                if_missing: $missing,
                if_damaged: $damaged,
            };
        )*

        /// All state files, in the order in which a move copies them.
        pub const ALL: &[StateFile] = &[$($id),*];
    };
}

declare! {
    FORMAT_STAMP = "milena-format", DataDirectory, Line, PowerLoss,
        missing: "all migrations run",
        damaged: "the same";
    LOSS_WITNESS = "loss-witness", DataDirectory, Trailer, PowerLoss,
        missing: "a lossy start",
        damaged: "the same, and a missing metadata log counts as lost";
    IDENTITY = "milena-identity", DataDirectory, Trailer, PowerLoss,
        missing: "`meta.properties` is believed",
        damaged: "the same";
    TAIL_CHECKPOINT = "milena-tail-checkpoint", DataDirectory, Unframed, ProcessCrash,
        missing: "recovery reads from the recovery points on",
        damaged: "the same";
    WRITTEN_MARKS = "milena-written-marks", DataDirectory, Unframed, ProcessCrash,
        missing: "the durable marks and the checkpoints apply",
        damaged: "the same, for each damaged mark";
    DURABLE_MARKS = "milena-durable-marks", DataDirectory, Unframed, PowerLoss,
        missing: "the written marks and the checkpoints apply",
        damaged: "the same, for each damaged mark";
    WRITE_BUFFER = "write-buffer", DataDirectory, Unframed, ProcessCrash,
        missing: "a loss, if it has a witness",
        damaged: "intact slots are replayed, and others may count as a loss";
    WRITE_BUFFER_TABLE = "write-buffer-table", DataDirectory, Unframed, ProcessCrash,
        missing: "a loss, if it has a witness",
        damaged: "intact slots are replayed, and others may count as a loss";
    BUFFER_WITNESS = "loss-witness-writes", DataDirectory, Unframed, PowerLoss,
        missing: "no write buffer is expected",
        damaged: "a write buffer with any id is expected";
    SYNC_JOURNAL = "sync-journal", DataDirectory, Unframed, PowerLoss,
        missing: "a loss, if it has a witness and kernel or mount has changed",
        damaged: "intact groups are replayed, and others may count as a loss";
    JOURNAL_WITNESS = "loss-witness-syncs", DataDirectory, Unframed, PowerLoss,
        missing: "no sync journal is expected",
        damaged: "a sync journal with any id is expected";
    WISHED_DIRECTORIES = "wished-directories", DataDirectory, Trailer, PowerLoss,
        missing: "no directory is requested for a new replica",
        damaged: "the same";
    DIRECTORY_MOVES = "directory-moves", DataDirectory, Trailer, PowerLoss,
        missing: "no move is requested",
        damaged: "the same: replicas stay where they are";
    REMOVED_LOGS = "removed-logs", DataDirectory, Trailer, ProcessCrash,
        missing: "no log waits to be deleted",
        damaged: "the same: such logs are renamed to `-stray`";
    QUORUM_VOTERS = "quorum-voters", DataDirectory, Detached, PowerLoss,
        missing: "no other voter is known",
        damaged: "there were other voters, so a node that has lost its log does not elect itself";
    BOOTSTRAP_SERVERS = "bootstrap-servers", DataDirectory, OptionalTrailer, PowerLoss,
        missing: "the node has not joined",
        damaged: "the node does not start, and says what to do";
    FORMATION = "formation", DataDirectory, OptionalTrailer, PowerLoss,
        missing: "the node has not voted",
        damaged: "the node does not start, and says what to do";
    REMOVAL_NOTICE = "removed", DataDirectory, Unframed, PowerLoss,
        missing: "the node may join its cluster",
        damaged: "only its name counts";
    CLAIM_NOTICE = "claimed", DataDirectory, Trailer, PowerLoss,
        missing: "no other cluster claims the node",
        damaged: "the node does not start, and says what to do";
    FORMER_ADDRESSES = "former-addresses", DataDirectory, Trailer, PowerLoss,
        missing: "no address was replaced",
        damaged: "the node does not start, and says what to do";
    METADATA_LOG_DIR = "metadata-log-dir", DataDirectory, Unframed, PowerLoss,
        missing: "a new metadata log may begin here",
        damaged: "the same, unless it is still text";
    BUCKET_WRITER = "bucket-writer", DataDirectory, Unframed, PowerLoss,
        missing: "the directory counts as the original",
        damaged: "it counts as a copy, which does not write to the bucket";
    TRUSTED_TIME = "trusted-time", DataDirectory, Line, PowerLoss,
        missing: "the time of the last write is trusted",
        damaged: "the same";
    RESTORE_PLAN = "restore-plan", DataDirectory, Unframed, PowerLoss,
        missing: "no restore is pending",
        damaged: "the node does not start";
    RESTORE_NOTES = "restore-notes", DataDirectory, Unframed, PowerLoss,
        missing: "no marks of dead letters are left to restore",
        damaged: "the node does not start";

    REACHED_OFFSET = "reached-offset", Log(Dropped), Trailer, ProcessCrash,
        missing: "no evidence",
        damaged: "the log is incomplete, unless other files prove its end";
    INCOMPLETE = "incomplete", Log(Rewritten), Detached, PowerLoss,
        missing: "the log is complete",
        damaged: "the log has lost an unknown number of records";
    LOST_RECORDS = "lost-records", Log(Copied), Unframed, PowerLoss,
        missing: "no loss is reported",
        damaged: "a loss is still reported";
    RESERVED_OFFSETS = "reserved-offsets", Log(Copied), Line, PowerLoss,
        missing: "no offsets are reserved",
        damaged: "an unknown number of offsets is reserved";
    UNCONFIRMED_OFFSETS = "unconfirmed-offsets", Log(Copied), Unframed, PowerLoss,
        missing: "no comparison with other replicas is pending",
        damaged: "only its name counts";
    COPY_SOURCE = "milena-copy-source", Log(Copied), Line, PowerLoss,
        missing: "not being copied",
        damaged: "being copied from an unknown broker";
    SYNCED = "milena-synced", Log(Copied), Unframed, ProcessCrash,
        missing: "acknowledged records may be unsynced",
        damaged: "only its name counts";
    LOST_UNSYNCED = "lost-unsynced", Log(Copied), Line, PowerLoss,
        missing: "skipping lost offsets aborts the open transactions",
        damaged: "the same";
    LOG_START = "milena-log-start", Log(Rewritten), Line, ProcessCrash,
        missing: "the checkpoint applies",
        damaged: "the same: nothing is deleted";
    TIER_START = "milena-tier-start", Log(Rewritten), Line, PowerLoss,
        missing: "the local start applies",
        damaged: "the same: nothing is deleted";
    EPOCHS_CHECKSUM = "leader-epoch-checkpoint.crc", Log(Rewritten), Line, ProcessCrash,
        missing: "several stored epochs are no evidence against a batch",
        damaged: "no stored epoch is";
    SEGMENT_MANIFEST = "milena-segments", Log(Rewritten), Unframed, ProcessCrash,
        missing: "it is rebuilt from the segments",
        damaged: "the same, for each damaged line";
    MANIFEST_GUARD = "leader-epoch-checkpoint.deleted", Log(Rewritten), Unframed, ProcessCrash,
        missing: "`milena-segments` is rebuilt",
        damaged: "only its name counts";
    MOVING_FROM = "moving-from", Log(Dropped), Trailer, PowerLoss,
        missing: "not a copy",
        damaged: "a copy that starts again";
    MOVED_FROM = "moved-from", Log(Dropped), Trailer, PowerLoss,
        missing: "not a moved log",
        damaged: "it is the log; those in other directories are renamed to `-stray`, not deleted";
}
