//! The file with the plan of a restore, and the syncs that must precede and follow its removal.

use std::io::ErrorKind;
use std::path::Path;

use milena_runtime::system::blocking_calls::{check_may_block, off_worker};
use milena_tier::backup::RestorePlan;

use crate::broker::Broker;

/// The name of the plan once only the notes of dead letters are left to restore.
pub(super) const NOTES_FILE_NAME: &str = "restore-notes";

pub(super) fn read_plan(path: &Path) -> Result<Option<RestorePlan>, String> {
    check_may_block("read a state file");
    match std::fs::read(path) {
        Ok(bytes) => RestorePlan::decode(&bytes.into()).map(Some).map_err(|it| it.to_string()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(about_file(path, &error)),
    }
}

/// Whether this node has yet to write the saved notes of dead letters.
pub(super) fn has_unwritten_notes(broker: &Broker) -> bool {
    off_worker(|| broker.config.metadata_log_dir.join(NOTES_FILE_NAME).exists())
}

pub(super) fn about_file(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

/// A plan that returned after a power failure would reset what has changed since.
pub(super) fn sync_directory(broker: &Broker) -> std::io::Result<()> {
    check_may_block("sync a directory");
    std::fs::File::open(&broker.config.metadata_log_dir)?.sync_all()
}

pub(super) async fn sync_partitions(broker: &Broker) -> Result<(), String> {
    for partition in broker.replicas.all() {
        let synced = partition.sync_below(partition.reader().offsets().log_end_offset).await;
        synced.map_err(|code| format!("cannot sync {partition}: {code}"))?;
    }
    Ok(())
}
