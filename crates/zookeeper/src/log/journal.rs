//! Collects entries into rounds. One round is being committed while the next one fills, so all
//! writes that arrive during a commit share the next sync (group commit).
//!
//! A committed round also proves that no other leader existed when the round was taken. That proof
//! is a lease: for [`LEASE_MS`] from then on, reads and pings need no round of their own.

use bytes::{BufMut, Bytes, BytesMut};

use super::entry::{Entry, FORMAT_VERSION};

/// How long a committed round lets the leader respond to reads and pings. A new leader adds this to
/// every session's timeout, because its predecessor may still be renewing sessions.
pub const LEASE_MS: u64 = 1000;
/// How long a response of the leader lets a follower serve the connection's reads. The leader does
/// not see those, so it adds this to the session's timeout.
pub const FOLLOWER_LEASE_MS: u64 = 250;
/// A record ends after the operation with which it reaches this size.
const RECORD_BYTES: usize = 1 << 20;
/// What the log adds to a record's value.
pub const RECORD_OVERHEAD_BYTES: usize = 70;

struct RoundInFlight {
    taken_at_ms: u64,
    zxid: i64,
}

pub struct Journal {
    /// The finished records of the open round, and the one that is being filled.
    records: Vec<Bytes>,
    entries: BytesMut,
    /// Whether anything waits for the open round.
    is_wanted: bool,
    open_round: u64,
    in_flight: Option<RoundInFlight>,
    /// The zxid up to which all changes are committed.
    pub committed_zxid: i64,
    lease_until_ms: u64,
    /// The size of the log from the start of the latest snapshot on.
    pub log_bytes: usize,
}

impl Journal {
    pub fn new(log_bytes: usize) -> Self {
        Self {
            records: Vec::new(),
            entries: BytesMut::new(),
            is_wanted: false,
            open_round: 1,
            in_flight: None,
            committed_zxid: -1,
            lease_until_ms: 0,
            log_bytes,
        }
    }

    /// Returns the buffer for the entries of one operation, which all go into the same record.
    /// `zxid` is the latest one before that operation.
    pub fn begin_operation(&mut self, zxid: i64) -> &mut BytesMut {
        if self.entries.len() >= RECORD_BYTES {
            self.finish_record(zxid);
        }
        if self.entries.is_empty() {
            self.entries.put_u8(FORMAT_VERSION);
        }
        self.is_wanted = true;
        &mut self.entries
    }

    fn finish_record(&mut self, zxid: i64) {
        Entry::Zxid(zxid).write(&mut self.entries);
        self.log_bytes += self.entries.len() + RECORD_OVERHEAD_BYTES;
        self.records.push(self.entries.split().freeze());
    }

    /// Returns a round that will be taken after this call, even if it has no entries.
    pub fn demand_round(&mut self) -> u64 {
        self.is_wanted = true;
        self.open_round
    }

    /// Returns the round whose commit covers all changes so far.
    pub fn latest_round(&self) -> u64 {
        self.open_round - u64::from(!self.is_wanted)
    }

    pub fn committed_round(&self) -> u64 {
        self.open_round - 1 - u64::from(self.in_flight.is_some())
    }

    pub fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Returns how long the round in flight has been waiting for its commit.
    pub fn commit_wait_ms(&self, now_ms: u64) -> u64 {
        self.in_flight.as_ref().map_or(0, |round| now_ms.saturating_sub(round.taken_at_ms))
    }

    pub fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    pub fn open_bytes(&self) -> usize {
        self.entries.len() + self.records.iter().map(Bytes::len).sum::<usize>()
    }

    pub fn lease_left_ms(&self, now_ms: u64) -> u64 {
        self.lease_until_ms.saturating_sub(now_ms)
    }

    /// Closes the open round and returns its records.
    pub fn take_round(&mut self, zxid: i64, now_ms: u64) -> Vec<Bytes> {
        assert!(self.in_flight.is_none(), "the previous round is not committed");
        self.begin_operation(zxid);
        self.finish_record(zxid);
        self.is_wanted = false;
        self.open_round += 1;
        self.in_flight = Some(RoundInFlight { taken_at_ms: now_ms, zxid });
        std::mem::take(&mut self.records)
    }

    pub fn commit(&mut self) {
        let round = self.in_flight.take().expect("only a taken round is committed");
        self.committed_zxid = round.zxid;
        self.lease_until_ms = round.taken_at_ms + LEASE_MS;
    }
}
