//! Data directories that are low on space or full. Each change of that state is logged, not every
//! rejected request.

use std::path::Path;
use std::sync::Arc;

use milena_reports::format::duration::format_seconds;
use milena_storage::{DirectorySpace, LogDirectory, SpaceState};
use tokio::sync::Notify;

/// Logs the changes of a directory's state from now on, and notifies `changed` of them.
pub(crate) fn watch_space(directory: &LogDirectory, changed: &Arc<Notify>) {
    let (path, changed) = (directory.path().to_owned(), Arc::clone(changed));
    directory.on_space_change(move |space| {
        log_space(&path, space);
        changed.notify_one();
    });
    let space = directory.space();
    if space.state != SpaceState::Fine {
        log_space(directory.path(), &space);
    }
}

fn log_space(path: &Path, space: &DirectorySpace) {
    let path = path.display();
    let lacks = space.shortage.map(|shortage| shortage.to_string());
    let free_bytes = space.disk.map(|disk| disk.usable_bytes);
    match space.state {
        SpaceState::Fine => warn!(%path, free_bytes, "a disk has free space again"),
        SpaceState::Low => {
            let full_in = space.time_until_full.map(|time| format_seconds(time.as_secs()));
            warn!(
                %path, lacks, free_bytes, full_in,
                "a disk is almost full; enlarge it or retain less data \
                 (docs/operate/disk-failures.md)"
            );
        }
        SpaceState::Full => error!(
            %path, lacks, free_bytes,
            "a disk is full: rejecting produced records, and other replicas take over where they \
             can; enlarge it or retain less data (docs/operate/disk-failures.md)"
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use milena_protocol::ids::NodeId;
    use milena_runtime::telemetry::logging::{self, LogFormat};
    use milena_storage::DirectoryOptions;
    use milena_storage::disk::FaultDisk;
    use tracing_subscriber::fmt::writer::BoxMakeWriter;

    use super::*;

    #[test]
    fn a_full_disk_is_logged_once() {
        let place = tempfile::tempdir().unwrap();
        let lines = place.path().join("lines");
        let writer = BoxMakeWriter::new(Arc::new(File::create(&lines).unwrap()));
        let subscriber = logging::subscriber(LogFormat::Text, "warn", false, writer).unwrap();
        let _logging = tracing::subscriber::set_default(subscriber);
        let disk = Arc::new(FaultDisk::new());
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(&place.path().join("data"), options, disk.clone());
        let directory = directory.unwrap();
        watch_space(&directory, &Arc::default());

        for (limit, count) in [(Some(0), 1), (Some(0), 1), (None, 1), (Some(0), 2)] {
            disk.limit_space(limit);
            directory.measure_space();
            let reported = fs::read_to_string(&lines).unwrap();
            assert_eq!(reported.matches("a disk is full").count(), count, "{reported}");
            let last = reported.lines().last().unwrap();
            assert_eq!(last.contains("a disk is full"), limit.is_some(), "{reported}");
        }
    }
}
