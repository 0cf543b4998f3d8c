//! Reads details for a status report from a data directory. Reports matter most while a disk hangs,
//! so they then go without.

use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use milena_protocol::ids::Uuid;
use parking_lot::Mutex;

use super::blocking_calls::off_worker;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The directories of the reads that have timed out. Each read's thread owns its entry.
static OVERDUE: Mutex<Vec<Weak<Uuid>>> = Mutex::new(Vec::new());

/// Runs a rare read on a new thread. Returns `None` after two seconds, and from then on at once,
/// until that read has ended.
pub fn read_unless_hung<T: Send + 'static>(
    directory: Uuid,
    read: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    if milena_client::simulation::is_active() {
        return Some(read());
    }
    let mut overdue = OVERDUE.lock();
    overdue.retain(|entry| entry.strong_count() > 0);
    if overdue.iter().filter_map(Weak::upgrade).any(|hung| *hung == directory) {
        return None;
    }
    drop(overdue);
    let (running, (sender, receiver)) = (Arc::new(directory), mpsc::channel());
    let entry = Arc::downgrade(&running);
    let run = move || {
        let _running = running;
        let _ = sender.send(read());
    };
    std::thread::Builder::new().name("status-read".to_owned()).spawn(run).ok()?;
    off_worker(|| receiver.recv_timeout(TIMEOUT)).inspect_err(|_| OVERDUE.lock().push(entry)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL_PAUSE: Duration = Duration::from_millis(2);

    #[test]
    fn only_a_hung_directory_is_skipped_and_only_while_it_hangs() {
        let (hung, healthy) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let (thaw, thawed) = mpsc::channel::<()>();
        assert_eq!(read_unless_hung(hung, move || thawed.recv()), None);
        assert_eq!([hung, healthy].map(|it| read_unless_hung(it, || 7)), [None, Some(7)]);
        drop(thaw);
        while read_unless_hung(hung, || 7).is_none() {
            std::thread::sleep(POLL_PAUSE);
        }
    }
}
