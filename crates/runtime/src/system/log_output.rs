//! Writes a node's standard error on a thread of its own, so that nothing waits for its reader.
//!
//! Lines keep their order, and each is one write. A line that does not fit into the queue or cannot
//! be written is counted. Call [`flush`] before the process exits.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// The size of the queue from which ordinary lines are dropped.
const ORDINARY_BYTES: usize = 1 << 20;
/// The size from which errors are dropped too.
const ERROR_BYTES: usize = 2 << 20;
/// The size from which audit events are dropped too.
const AUDIT_BYTES: usize = 8 << 20;
/// How long an exit or the banner waits for an output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a non-blocking output was full.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

static STANDARD_ERROR: LineQueue = LineQueue::new();

/// Decides how much of the queue a line may use. As a writer, it queues each write as one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineKind {
    Ordinary,
    Error,
    Audit,
    /// The reason for an exit, or a report of dropped lines. It is always queued.
    Essential,
}

impl Write for LineKind {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STANDARD_ERROR.push(*self, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Counts lines that were not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DroppedLines {
    pub lines: u64,
    /// How many of them were audit events.
    pub audit_events: u64,
}

/// Starts the thread, and sends the messages of panics through it. The thread calls `report` with
/// the newly dropped lines once the output works again. Call it once.
///
/// # Errors
/// When the thread cannot be started.
pub fn start(report: fn(DroppedLines)) -> io::Result<()> {
    thread::Builder::new().name("log-output".to_owned()).spawn(move || {
        loop {
            STANDARD_ERROR.write_next(&mut io::stderr(), &report);
        }
    })?;
    std::panic::set_hook(Box::new(|panic| {
        let (thread, stack) = (thread::current(), Backtrace::capture());
        let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>"));
        if stack.status() == BacktraceStatus::Captured {
            text += &stack.to_string();
        }
        write_last(&text);
    }));
    Ok(())
}

/// The lines that this process has dropped.
pub fn dropped() -> DroppedLines {
    STANDARD_ERROR.state.lock().dropped
}

/// Waits until the queue is empty, for two seconds at most.
pub fn flush() {
    let mut state = STANDARD_ERROR.state.lock();
    if state.bytes > 0 {
        STANDARD_ERROR.emptied.wait_for(&mut state, FLUSH_TIMEOUT);
    }
}

/// Queues the reason for an exit, and waits as [`flush`] does. It requires [`start`].
pub fn write_last(text: &str) {
    STANDARD_ERROR.push(LineKind::Essential, text.as_bytes());
    flush();
}

/// Prints to standard output, after the lines so far. It waits two seconds at most for each of the
/// outputs, and ignores a closed one.
pub fn print(text: String) {
    flush();
    let (printing, printed) = mpsc::channel::<()>();
    let started = thread::Builder::new().name("banner".to_owned()).spawn(move || {
        let mut out = io::stdout().lock();
        let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
        drop(printing);
    });
    if let Err(error) = started {
        warn!(%error, "cannot print to standard output");
    }
    let _ = printed.recv_timeout(FLUSH_TIMEOUT);
}

struct LineQueue {
    state: Mutex<QueueState>,
    filled: Condvar,
    emptied: Condvar,
}

struct QueueState {
    lines: Vec<(LineKind, Box<[u8]>)>,
    /// The size of these lines, and of those that are being written.
    bytes: usize,
    dropped: DroppedLines,
    unreported: DroppedLines,
}

const NONE_DROPPED: DroppedLines = DroppedLines { lines: 0, audit_events: 0 };

impl LineQueue {
    const fn new() -> Self {
        let (dropped, unreported) = (NONE_DROPPED, NONE_DROPPED);
        let state = Mutex::new(QueueState { lines: Vec::new(), bytes: 0, dropped, unreported });
        Self { state, filled: Condvar::new(), emptied: Condvar::new() }
    }

    fn push(&self, kind: LineKind, line: &[u8]) {
        let limit = match kind {
            LineKind::Ordinary => ORDINARY_BYTES,
            LineKind::Error => ERROR_BYTES,
            LineKind::Audit => AUDIT_BYTES,
            LineKind::Essential => usize::MAX,
        };
        let mut state = self.state.lock();
        if state.bytes >= limit {
            return state.count_dropped(kind);
        }
        state.bytes += line.len();
        state.lines.push((kind, line.into()));
        self.filled.notify_one();
    }

    /// Waits for lines, and writes them.
    fn write_next(&self, output: &mut dyn Write, report: &dyn Fn(DroppedLines)) {
        let mut state = self.state.lock();
        self.filled.wait_while(&mut state, |state| state.lines.is_empty());
        let mut lines = std::mem::take(&mut state.lines).into_iter();
        while let Some((kind, line)) = lines.next() {
            if !MutexGuard::unlocked(&mut state, || write_line(output, &line)) {
                state.count_dropped(kind);
            } else if lines.as_slice().is_empty() && state.unreported != NONE_DROPPED {
                // Before the queue counts as empty, so that an exit waits for the report.
                let dropped = std::mem::replace(&mut state.unreported, NONE_DROPPED);
                MutexGuard::unlocked(&mut state, || report(dropped));
            }
            state.bytes -= line.len();
        }
        if state.bytes == 0 {
            self.emptied.notify_all();
        }
    }
}

impl QueueState {
    fn count_dropped(&mut self, kind: LineKind) {
        for counts in [&mut self.dropped, &mut self.unreported] {
            counts.lines += 1;
            counts.audit_events += u64::from(kind == LineKind::Audit);
        }
    }
}

/// Returns whether the whole line was written.
fn write_line(output: &mut dyn Write, mut line: &[u8]) -> bool {
    while !line.is_empty() {
        match output.write(line).map_err(|error| error.kind()) {
            Ok(written @ 1..) => line = &line[written..],
            Err(io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                thread::sleep(RETRY_PAUSE);
            }
            Ok(_) | Err(_) => return false,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn write_and_report(queue: &LineQueue, output: &mut dyn Write) -> Option<DroppedLines> {
        let reported = Cell::new(None);
        queue.write_next(output, &|dropped| reported.set(Some(dropped)));
        reported.get()
    }

    #[test]
    fn a_flood_displaces_no_line_of_a_higher_kind() {
        use LineKind::{Audit, Error, Essential, Ordinary};
        let (queue, mut output) = (LineQueue::new(), Vec::new());
        for (kind, letter) in [(Ordinary, b'o'), (Error, b'e'), (Audit, b'a')] {
            (0..10).for_each(|_| queue.push(kind, &vec![letter; ORDINARY_BYTES]));
        }
        queue.push(Essential, b"!");
        let reported = write_and_report(&queue, &mut output);
        assert_eq!(output.into_iter().step_by(ORDINARY_BYTES).collect::<Vec<_>>(), b"oeaaaaaa!");
        assert_eq!(reported, Some(DroppedLines { lines: 22, audit_events: 4 }));
    }

    #[test]
    fn a_failed_write_is_reported_once_the_output_works() {
        let queue = LineQueue::new();
        queue.push(LineKind::Audit, b"lost");
        assert_eq!(write_and_report(&queue, &mut [0u8; 0].as_mut_slice()), None);
        for expected in [Some(DroppedLines { lines: 1, audit_events: 1 }), None] {
            queue.push(LineKind::Ordinary, b"written");
            assert_eq!(write_and_report(&queue, &mut io::sink()), expected);
        }
    }
}
