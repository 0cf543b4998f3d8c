//! What waits to be sent: one ordered queue per connection, for responses and events alike.
//!
//! Each part is held until its round is committed, and nothing overtakes it. So a client sees no
//! change that could still be lost, an event precedes every response that reflects its change, and
//! it follows the response that set its watch.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};

/// A driver reports the bytes that it has written to a socket once they reach this number.
pub const SENT_REPORT_BYTES: usize = 64 << 10;
/// A connection's requests wait while it has this many unsent bytes.
const PAUSE_BYTES: usize = 1 << 20;
/// This much of the longest queue does not count as backlog, so that any one response can be sent.
const EXEMPT_BYTES: usize = 33 << 20;
/// The largest buffer that a connection keeps while it has nothing to send.
const IDLE_BYTES: usize = 16 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub connection: u64,
    /// Whole frames.
    pub frames: Bytes,
    /// The size of the request frames that these frames complete, for the driver's flow control.
    pub completed_bytes: usize,
    /// Whether the driver must close the connection after them.
    pub is_last: bool,
}

/// Consecutive bytes of a queue that wait for the same round.
struct HeldPart {
    round: u64,
    bytes: usize,
    completed_bytes: usize,
}

#[derive(Default)]
struct Outbox {
    frames: BytesMut,
    parts: VecDeque<HeldPart>,
    /// The bytes that are queued here, or that the driver has not reported as sent.
    unsent_bytes: usize,
    is_closing: bool,
}

impl Outbox {
    fn backlog_bytes(&self) -> usize {
        self.unsent_bytes.saturating_sub(SENT_REPORT_BYTES)
    }
}

#[derive(Default)]
pub(crate) struct Outboxes {
    by_connection: BTreeMap<u64, Outbox>,
    committed_round: u64,
    /// Pairs of an uncommitted round and a connection that waits for it.
    waiting: Vec<(u64, u64)>,
    ready: VecDeque<u64>,
    backlog_bytes: usize,
}

impl Outboxes {
    pub fn open(&mut self, connection: u64) {
        self.by_connection.insert(connection, Outbox::default());
    }

    pub fn remove(&mut self, connection: u64) {
        if let Some(outbox) = self.by_connection.remove(&connection) {
            self.backlog_bytes -= outbox.backlog_bytes();
        }
    }

    /// Queues what `write` appends until `round` is committed.
    pub fn push(
        &mut self,
        connection: u64,
        round: u64,
        completed_bytes: usize,
        write: impl FnOnce(&mut BytesMut),
    ) {
        // One round may be in flight while the next one fills.
        assert!(round <= self.committed_round + 2, "an output waits for a round that is not open");
        let Some(outbox) = self.by_connection.get_mut(&connection) else { return };
        let before = outbox.frames.len();
        write(&mut outbox.frames);
        let bytes = outbox.frames.len() - before;
        self.backlog_bytes -= outbox.backlog_bytes();
        outbox.unsent_bytes += bytes;
        self.backlog_bytes += outbox.backlog_bytes();
        match outbox.parts.back_mut() {
            Some(last) if last.round >= round => {
                last.bytes += bytes;
                last.completed_bytes += completed_bytes;
            }
            _ => {
                outbox.parts.push_back(HeldPart { round, bytes, completed_bytes });
                if round <= self.committed_round {
                    self.ready.push_back(connection);
                } else {
                    self.waiting.push((round, connection));
                }
            }
        }
    }

    /// Closes a connection after what is queued for it.
    pub fn finish(&mut self, connection: u64) {
        self.push(connection, 0, 0, |_| {});
        if let Some(outbox) = self.by_connection.get_mut(&connection) {
            outbox.is_closing = true;
        }
    }

    /// If the backlog exceeds `max_bytes`, drops the largest queue and returns its connection,
    /// which the caller must close.
    pub fn evict(&mut self, max_bytes: usize) -> Option<u64> {
        if self.backlog_bytes <= max_bytes {
            return None;
        }
        let (&connection, largest) =
            self.by_connection.iter().max_by_key(|(_, it)| it.unsent_bytes)?;
        if self.backlog_bytes - largest.backlog_bytes().min(EXEMPT_BYTES) <= max_bytes {
            return None;
        }
        self.remove(connection);
        self.open(connection);
        Some(connection)
    }

    pub fn report_sent(&mut self, connection: u64, bytes: usize) {
        let Some(outbox) = self.by_connection.get_mut(&connection) else { return };
        self.backlog_bytes -= outbox.backlog_bytes();
        outbox.unsent_bytes = outbox.unsent_bytes.saturating_sub(bytes);
        self.backlog_bytes += outbox.backlog_bytes();
    }

    pub fn is_full(&self, connection: u64) -> bool {
        self.by_connection.get(&connection).is_some_and(|it| it.unsent_bytes >= PAUSE_BYTES)
    }

    /// Returns whether anything for a connection waits for a commit.
    pub fn is_holding(&self, connection: u64) -> bool {
        let last = self.by_connection.get(&connection).and_then(|outbox| outbox.parts.back());
        last.is_some_and(|part| part.round > self.committed_round)
    }

    pub fn release(&mut self, committed_round: u64) {
        assert_eq!(committed_round, self.committed_round + 1, "rounds commit out of order");
        self.committed_round = committed_round;
        let released = self.waiting.extract_if(.., |(round, _)| *round <= committed_round);
        self.ready.extend(released.map(|(_, connection)| connection));
    }

    pub fn pop(&mut self) -> Option<Output> {
        loop {
            let connection = self.ready.pop_front()?;
            let Some(outbox) = self.by_connection.get_mut(&connection) else { continue };
            let (mut bytes, mut completed_bytes) = (0, 0);
            while let Some(part) = outbox.parts.pop_front_if(|it| it.round <= self.committed_round)
            {
                bytes += part.bytes;
                completed_bytes += part.completed_bytes;
            }
            let frames = outbox.frames.split_to(bytes).freeze();
            if bytes > IDLE_BYTES && outbox.frames.is_empty() {
                outbox.frames = BytesMut::new();
            }
            let is_last = outbox.is_closing && outbox.parts.is_empty();
            if is_last {
                assert!(outbox.frames.is_empty(), "a connection closes before its last frame");
                self.remove(connection);
            }
            if is_last || bytes > 0 {
                return Some(Output { connection, frames, completed_bytes, is_last });
            }
        }
    }

    /// Panics unless every queued byte is counted, and is sent once `latest_round` is committed.
    pub fn check_invariants(&self, latest_round: u64) {
        for (connection, outbox) in &self.by_connection {
            let held_bytes: usize = outbox.parts.iter().map(|part| part.bytes).sum();
            assert_eq!(held_bytes, outbox.frames.len(), "the parts differ from the frames");
            let rounds = || outbox.parts.iter().map(|part| part.round);
            assert!(rounds().is_sorted(), "the parts are not in the order of their rounds");
            for round in rounds() {
                assert!(round <= latest_round, "a part waits for a round that is not demanded");
                let is_scheduled = match round <= self.committed_round {
                    true => self.ready.contains(connection),
                    false => self.waiting.contains(&(round, *connection)),
                };
                assert!(is_scheduled, "a part would never be sent");
            }
        }
        let backlog_bytes: usize = self.by_connection.values().map(Outbox::backlog_bytes).sum();
        assert_eq!(backlog_bytes, self.backlog_bytes, "the backlog differs from the queues");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_queue_may_exceed_the_limit() {
        let mut outboxes = Outboxes::default();
        let evicted = [(1, 300_000), (2, 200_000)].map(|(connection, bytes)| {
            outboxes.open(connection);
            outboxes.push(connection, 0, 0, |frames| frames.resize(bytes, 0));
            outboxes.evict(1_000)
        });
        assert_eq!(evicted, [None, Some(1)]);
    }
}
