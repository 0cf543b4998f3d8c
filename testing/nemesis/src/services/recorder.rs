//! The history that the clients of one service share, and its clock.

use std::fmt::Debug;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

#[derive(Debug)]
pub struct ServiceRecorder<Event> {
    pub events: Mutex<Vec<Event>>,
    /// Set by the first client, because a simulation has no clock outside its hosts.
    began_at: OnceLock<Instant>,
    latest: Mutex<Duration>,
    next_number: AtomicU64,
}

impl<Event> Default for ServiceRecorder<Event> {
    fn default() -> Self {
        let (events, began_at, latest) = Default::default();
        Self { events, began_at, latest, next_number: AtomicU64::new(1) }
    }
}

impl<Event: Debug> ServiceRecorder<Event> {
    /// Returns a later time at each call, also within one tick of a simulation.
    pub(super) fn now(&self) -> Duration {
        let mut latest = self.latest.lock();
        let elapsed = self.began_at.get_or_init(Instant::now).elapsed();
        *latest = elapsed.max(*latest + Duration::from_nanos(1));
        *latest
    }

    /// Counts from 1 across all clients.
    pub(super) fn unique_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Appends an event, and returns its index.
    pub(super) fn record(&self, event: Event) -> usize {
        let mut events = self.events.lock();
        events.push(event);
        events.len() - 1
    }

    pub fn count(&self, matches: impl Fn(&Event) -> bool) -> u64 {
        self.events.lock().iter().filter(|event| matches(event)).count() as u64
    }

    /// Returns the length of the history up to the last matching event.
    pub fn progress(&self, matches: impl Fn(&Event) -> bool) -> u64 {
        self.events.lock().iter().rposition(matches).map_or(0, |index| index as u64 + 1)
    }

    /// Writes one line for each event.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        self.events.lock().iter().try_for_each(|event| writeln!(file, "{event:?}"))?;
        file.flush()
    }
}
