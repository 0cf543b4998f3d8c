//! Detects threads that stall while holding a partition lock or waiting for the disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use milena_replication::replicas::ReplicaManager;
use milena_reports::format::counts::counted;
use milena_reports::format::names::{Name, NameKind};
use milena_runtime::system::platform::{read_proc, read_proc_link};
use milena_runtime::system::thread_work::{self, ThreadWork, Work, WorkKind};
use milena_runtime::system::threads::waits_for_device;
use milena_runtime::telemetry::stalls::Stall;

/// A lock is normally held for microseconds, so one that is still held at the next check has
/// stalled.
const LOCKED_TOO_LONG: Duration = Duration::from_millis(1500);
/// A disk may need a second or two to write its backlog.
const ON_DISK_TOO_LONG: Duration = Duration::from_secs(3);

/// The prefix of messages about a hung disk.
const THE_DISK: &str = "the disk";

/// What each thread was doing at the last check, and since when.
#[derive(Debug, Default)]
pub struct ThreadWatch(BTreeMap<(u32, WorkKind), (ThreadWork, Instant)>);

impl ThreadWatch {
    /// Updates the state and returns the stalled work, with the time it was first seen.
    pub fn look(&mut self, works: Vec<ThreadWork>, now: Instant) -> Vec<(ThreadWork, Instant)> {
        let before = std::mem::take(&mut self.0);
        for work in works {
            let key = (work.thread, work.kind);
            let known = before.get(&key).filter(|(known, _)| *known == work);
            self.0.insert(key, (work, known.map_or(now, |(_, since)| *since)));
        }
        let stands = |(work, since): &&(ThreadWork, Instant)| {
            let too_long = match work.kind {
                WorkKind::Lock => LOCKED_TOO_LONG,
                WorkKind::Disk => ON_DISK_TOO_LONG,
            };
            now - *since >= too_long
        };
        self.0.values().filter(stands).copied().collect()
    }
}

/// Converts stalled work into stalls. Disk stalls come first, since they cause locks to be held.
/// Threads that wait for a lock are counted in that lock's stall.
pub fn stalls(standing: &[(ThreadWork, Instant)], replicas: &ReplicaManager) -> Vec<Stall> {
    let is_waiting = |work: &ThreadWork| work.work == Work::Wait;
    let is_held = |lock| {
        let mut others = standing.iter().map(|(work, _)| work);
        others.any(|it| it.kind == WorkKind::Lock && it.subject == lock && !is_waiting(it))
    };
    let all = thread_work::now();
    let reported = standing.iter().filter(|(it, _)| !(is_waiting(it) && is_held(it.subject)));
    let mut reported: Vec<Stall> = reported
        .map(|(work, since)| {
            let what = match work.kind {
                WorkKind::Lock => {
                    let waits = |it: &&ThreadWork| is_waiting(it) && it.subject == work.subject;
                    locked(work, all.iter().filter(waits).count(), replicas)
                }
                WorkKind::Disk => on_disk(work),
            };
            Stall { key: format!("{work:?}"), what, since: *since, lasts: true }
        })
        .collect();
    reported.sort_by_key(|stall| !stall.what.starts_with(THE_DISK));
    reported
}

/// Describes a thread that holds a partition lock. Records are written to a memory-mapped file, so
/// a hung disk blocks the thread even without a system call.
pub fn locked(work: &ThreadWork, waiting: usize, replicas: &ReplicaManager) -> String {
    let all = replicas.all();
    let found = all.iter().find(|partition| partition.lock_number() == work.subject);
    let partition = found.map_or_else(
        || "a partition".to_owned(),
        |it| format!("{}-{}", Name(NameKind::Topic, it.topic()), it.index()),
    );
    let thread = thread_name(work.thread);
    if work.work == Work::Wait {
        return format!("{thread} is waiting for the lock of {partition}");
    }
    let others = match waiting {
        0 => String::new(),
        count => format!("; {} for it", waits(count)),
    };
    let held = format!("holds the lock of {partition} to {}{others}", work.work.words());
    if !waits_for_device(work.thread) {
        return format!("{thread} {held}");
    }
    let directories = replicas.directories().iter();
    let directory = found.and_then(|it| {
        let id = it.directory_id();
        directories.into_iter().find(|directory| directory.id() == id)
    });
    let of = directory.map_or_else(String::new, |directory| {
        format!(" of {}", Name(NameKind::Path, &directory.path().to_string_lossy()))
    });
    format!("{THE_DISK}{of} does not respond: {thread} is blocked on it and {held}")
}

fn waits(count: usize) -> String {
    format!("{} {}", counted(count, "thread"), if count == 1 { "waits" } else { "wait" })
}

/// Describes a thread that waits for the disk.
pub fn on_disk(work: &ThreadWork) -> String {
    let file = read_proc_link(&format!("self/fd/{}", work.subject));
    let file = file.map_or_else(|| " a file".to_owned(), |p| format!(" {}", marked_path(&p)));
    let (thread, what) = (thread_name(work.thread), work.work.words());
    format!("{THE_DISK} does not respond: {thread} is waiting to {what}{file}")
}

/// Formats a file path with its directory and topic marked as names.
fn marked_path(path: &Path) -> String {
    let text = |part: Option<&std::ffi::OsStr>| {
        part.map(|it| it.to_string_lossy().into_owned()).unwrap_or_default()
    };
    let file = text(path.file_name());
    let directory = path.parent().unwrap_or(path);
    let name = text(directory.file_name());
    match (name.rsplit_once('-'), directory.parent()) {
        (Some((topic, index)), Some(root)) if index.parse::<u32>().is_ok() => {
            let root = root.to_string_lossy();
            let (root, topic) = (Name(NameKind::Path, &root), Name(NameKind::Topic, topic));
            format!("{root}/{topic}-{index}/{file}")
        }
        _ => format!("{}/{file}", Name(NameKind::Path, &directory.to_string_lossy())),
    }
}

/// Formats the name and id of a thread of this process.
pub fn thread_name(id: u32) -> String {
    let name = read_proc(&format!("self/task/{id}/comm"));
    name.map_or_else(|| format!("thread {id}"), |name| format!("thread {} ({id})", name.trim()))
}

#[cfg(test)]
mod tests {
    use milena_reports::format::names::{rewrite_names, with_names};

    use super::*;

    /// A busy lock is not a stall, and a real stall is reported for as long as it lasts.
    #[test]
    fn only_what_does_not_change_stands_still() {
        let (begin, look) = (Instant::now(), |after| Instant::now() + Duration::from_secs(after));
        let work = || {
            thread_work::begin(WorkKind::Lock, Work::Append, 77);
            let all = thread_work::now().into_iter();
            all.filter(|it| it.subject == 77).collect::<Vec<_>>()
        };
        let mut watch = ThreadWatch::default();
        let first = work();
        assert_eq!(watch.look(first.clone(), begin), []);
        let second = work();
        assert_eq!(watch.look(second.clone(), look(4)), []);
        let standing = watch.look(second.clone(), look(8));
        assert_eq!(standing.first().map(|(work, _)| *work), second.first().copied());
        thread_work::end(WorkKind::Lock);
        assert_eq!(watch.look(Vec::new(), look(12)), []);
    }

    /// A report for outsiders must not leak a topic name through the path of its log.
    #[test]
    fn paths_are_marked() {
        for (path, hidden) in [
            ("/srv/acme/my-orders-3/00.log", "path/topic-3/00.log"),
            ("/srv/acme/meta.properties", "path/meta.properties"),
        ] {
            let marked = marked_path(Path::new(path));
            assert_eq!(with_names(&marked), path);
            assert_eq!(rewrite_names(&marked, |kind, _| kind.word().to_owned()), hidden);
        }
    }
}
