//! The flight recorder: the last requests, those that failed or took long, and what each connection
//! waits for now.
//!
//! Recording a request costs a few relaxed stores: no lock, no allocation, and no clock reads
//! beyond those for the counters. Threads write to separate rings, as far as there are enough. If
//! two share a ring, or an entry is overwritten while it is read, an entry may be lost or mix two
//! requests.

use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use milena_protocol::api::ApiKey;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_replication::peers::PeerPurpose;
use milena_runtime::request::RequestContext;
use milena_runtime::system::striped::Striped;
use nix::sys::socket::{Shutdown, shutdown};
use parking_lot::Mutex;

/// Requests in a ring.
const RING_REQUESTS: usize = 64;
/// The maximum number of requests in a report.
const REPORTED_REQUESTS: usize = 4 * RING_REQUESTS;
/// A request that takes longer than this is kept with the failed ones.
const SLOW: Duration = Duration::from_secs(1);
/// The words of a client id that are kept.
const CLIENT_WORDS: usize = 4;
/// The same in bytes.
const CLIENT_BYTES: usize = CLIENT_WORDS * 8;
/// The timeout for acquiring the connection registry's lock.
const TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedRequest {
    pub api: ApiKey,
    /// The first 32 bytes of its client id.
    pub client: String,
    /// The time from complete frame to complete response.
    pub took: Duration,
    /// The first error in its response.
    pub error: ErrorCode,
    /// How long ago it completed.
    pub ago: Duration,
}

/// The stage of a connection's current request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Its handler runs on a thread, which it may block.
    Running,
    /// The handler waits, such as for replicas or for records.
    Waiting,
    /// The response waits for the client to read it.
    Sending,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenRequest {
    pub api: ApiKey,
    /// The client id of its connection.
    pub client: Text,
    pub stage: Stage,
    /// How long ago its frame was complete.
    pub age: Duration,
    /// Stays the same across samples while the stage does.
    pub mark: RequestMark,
}

/// A request and its stage in one word: 8 bits stage, 8 bits API, 48 bits arrival time in
/// milliseconds. Zero means no request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestMark(u64);

const STAGE_SHIFT: u32 = 56;
const API_SHIFT: u32 = 48;

impl RequestMark {
    #[must_use]
    pub fn at(self, stage: Stage) -> Self {
        let rest = self.0 & ((1 << STAGE_SHIFT) - 1);
        Self(rest | (stage as u64 + 1) << STAGE_SHIFT)
    }
}

#[derive(Debug, Default)]
pub struct ConnectionActivity {
    request: AtomicU64,
    client: OnceLock<Text>,
    socket: Mutex<Option<RawFd>>,
    is_disconnected: AtomicBool,
}

/// While this exists, [`FlightRecorder::disconnect_clients`] may shut a socket down. It must be
/// dropped before the socket is closed.
pub struct ClosableSocket(Arc<ConnectionActivity>);

impl ClosableSocket {
    pub fn new(activity: &Arc<ConnectionActivity>, socket: Option<RawFd>) -> Self {
        *activity.socket.lock() = socket;
        Self(Arc::clone(activity))
    }
}

impl Drop for ClosableSocket {
    fn drop(&mut self) {
        *self.0.socket.lock() = None;
    }
}

impl ConnectionActivity {
    /// Notes the request that the connection is busy with, or none.
    pub fn set(&self, mark: Option<RequestMark>) {
        self.request.store(mark.unwrap_or_default().0, Ordering::Relaxed);
    }

    /// Whether this node has shut the socket down. The client has then retried its buffered
    /// requests, so they must not run.
    pub fn is_disconnected(&self) -> bool {
        self.is_disconnected.load(Ordering::Relaxed)
    }

    fn open_request(&self, now_ms: u64) -> Option<OpenRequest> {
        let word = self.request.load(Ordering::Relaxed);
        let stage = match word >> STAGE_SHIFT {
            1 => Stage::Running,
            2 => Stage::Waiting,
            3 => Stage::Sending,
            _ => return None,
        };
        let came_at_ms = word & ((1 << API_SHIFT) - 1);
        Some(OpenRequest {
            api: ApiKey::from_number(i16::from((word >> API_SHIFT) as u8))?,
            client: self.client.get().cloned().unwrap_or_default(),
            stage,
            age: Duration::from_millis(now_ms.saturating_sub(came_at_ms)),
            mark: RequestMark(word),
        })
    }
}

/// A completed request, in its own cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Line {
    /// 16 bits API, 16 bits error, 32 bits duration in microseconds. Written last.
    what: AtomicU64,
    /// The completion time in microseconds.
    responded_at: AtomicU64,
    client: [AtomicU64; CLIENT_WORDS],
}

#[derive(Debug)]
struct Ring {
    written: AtomicU64,
    lines: Box<[Line]>,
}

impl Default for Ring {
    fn default() -> Self {
        let lines = (0..RING_REQUESTS).map(|_| Line::default()).collect();
        Self { written: AtomicU64::new(0), lines }
    }
}

#[derive(Debug)]
pub struct FlightRecorder {
    began: Instant,
    last: Striped<Ring>,
    notable: Ring,
    connections: Mutex<Vec<Weak<ConnectionActivity>>>,
}

impl Default for FlightRecorder {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            last: Default::default(),
            notable: Ring::default(),
            connections: Mutex::default(),
        }
    }
}

impl FlightRecorder {
    /// Watches a new connection, until the result is dropped.
    pub fn connected(&self) -> Arc<ConnectionActivity> {
        let activity = Arc::default();
        let mut connections = self.connections.lock();
        if connections.len() == connections.capacity() {
            connections.retain(|connection| connection.strong_count() > 0);
        }
        connections.push(Arc::downgrade(&activity));
        activity
    }

    /// Disconnects all clients other than nodes, or only those whose write or running request has
    /// been blocked for `blocked_for`. This works even if their tasks are blocked in the kernel.
    pub fn disconnect_clients(&self, blocked_for: Option<Duration>) {
        let now_ms = self.began.elapsed().as_millis() as u64;
        let connections = self.connections.lock().clone();
        for connection in connections.iter().filter_map(Weak::upgrade) {
            let is_selected = match blocked_for {
                None => {
                    !connection.client.get().is_some_and(|it| PeerPurpose::is_node_client_id(it))
                }
                Some(limit) => connection.open_request(now_ms).is_some_and(|it| {
                    it.age >= limit
                        && (it.stage == Stage::Running
                            || matches!(it.api, ApiKey::Produce | ApiKey::OffsetCommit))
                }),
            };
            let mut socket = connection.socket.lock();
            if let Some(socket) = socket.take_if(|_| is_selected) {
                connection.is_disconnected.store(true, Ordering::Relaxed);
                // The client may have disconnected already.
                let _ = shutdown(socket, Shutdown::Both);
            }
        }
    }

    /// Notes that a connection begins to handle a request. Returns the mark for its later stages.
    #[inline]
    pub fn begin(&self, connection: &ConnectionActivity, context: &RequestContext) -> RequestMark {
        if connection.client.get().is_none() && !context.client_id.is_empty() {
            let _ = connection.client.set(context.client_id.detach());
        }
        let came_at = context.received_at.saturating_duration_since(self.began);
        let came_at = came_at.as_secs() * 1_000 + u64::from(came_at.subsec_millis());
        let api = context.api.number() as u8;
        let came_at = came_at & ((1 << API_SHIFT) - 1);
        let mark = RequestMark(u64::from(api) << API_SHIFT | came_at).at(Stage::Running);
        connection.set(Some(mark));
        mark
    }

    pub fn on_response(&self, context: &RequestContext, took: Duration, error: ErrorCode) {
        let came_at = context.received_at.saturating_duration_since(self.began);
        let (came_at_us, took_us) = (micros(came_at), micros(took));
        self.last.own().write(context, took_us, error, came_at_us + took_us);
        if took > SLOW || !error.is_none() {
            self.notable.write(context, took_us, error, came_at_us + took_us);
        }
    }

    /// The last requests, the latest first.
    pub fn last(&self) -> Vec<RecordedRequest> {
        let now = self.began.elapsed();
        let mut all: Vec<RecordedRequest> =
            self.last.all().flat_map(|ring| ring.read(now)).collect();
        all.sort_by_key(|request| request.ago);
        all.truncate(REPORTED_REQUESTS);
        all
    }

    /// The last requests that failed or took longer than a second, the latest first.
    pub fn notable(&self) -> Vec<RecordedRequest> {
        self.notable.read(self.began.elapsed())
    }

    /// Returns the in-flight requests, the oldest first. A connection with several is represented
    /// by the oldest waiting one, or by the running one.
    pub fn open(&self) -> Vec<OpenRequest> {
        let Some(connections) = self.connections.try_lock_for(TIMEOUT) else { return Vec::new() };
        let now_ms = self.began.elapsed().as_millis() as u64;
        let mut open: Vec<OpenRequest> = connections
            .iter()
            .filter_map(Weak::upgrade)
            .filter_map(|connection| connection.open_request(now_ms))
            .collect();
        open.sort_by_key(|request| std::cmp::Reverse(request.age));
        open
    }
}

/// Converts to whole microseconds without 128-bit arithmetic.
fn micros(span: Duration) -> u64 {
    span.as_secs() * 1_000_000 + u64::from(span.subsec_micros())
}

impl Ring {
    fn write(&self, context: &RequestContext, took_us: u64, error: ErrorCode, answered_at_us: u64) {
        let number = self.written.load(Ordering::Relaxed);
        self.written.store(number + 1, Ordering::Relaxed);
        let Some(line) = self.lines.get(number as usize % RING_REQUESTS) else { return };
        line.responded_at.store(answered_at_us, Ordering::Relaxed);
        let mut client = [0; CLIENT_BYTES];
        let id: &str = &context.client_id;
        let len = id.len().min(CLIENT_BYTES);
        if let (Some(to), Some(from)) = (client.get_mut(..len), id.as_bytes().get(..len)) {
            to.copy_from_slice(from);
        }
        let (words, _) = client.as_chunks::<8>();
        for (line, word) in line.client.iter().zip(words) {
            line.store(u64::from_le_bytes(*word), Ordering::Relaxed);
        }
        let took_us = u32::try_from(took_us).unwrap_or(u32::MAX);
        let (api, error) = (context.api.number() as u16, error.0 as u16);
        let what = u64::from(api) << 48 | u64::from(error) << 32 | u64::from(took_us);
        line.what.store(what, Ordering::Release);
    }

    fn read(&self, now: Duration) -> Vec<RecordedRequest> {
        let written = self.written.load(Ordering::Relaxed);
        let oldest = written.saturating_sub(RING_REQUESTS as u64);
        let numbers = (oldest..written).rev();
        let lines = numbers.filter_map(|number| self.lines.get(number as usize % RING_REQUESTS));
        lines.filter_map(|line| line.read(now)).collect()
    }
}

impl Line {
    fn read(&self, now: Duration) -> Option<RecordedRequest> {
        let what = self.what.load(Ordering::Acquire);
        let words = self.client.iter().map(|word| word.load(Ordering::Relaxed).to_le_bytes());
        let client: Vec<u8> = words.flatten().take_while(|byte| *byte != 0).collect();
        let responded_at = Duration::from_micros(self.responded_at.load(Ordering::Relaxed));
        Some(RecordedRequest {
            api: ApiKey::from_number((what >> 48) as i16)?,
            client: String::from_utf8_lossy(&client).into_owned(),
            took: Duration::from_micros(u64::from(what as u32)),
            error: ErrorCode((what >> 32) as i16),
            ago: now.saturating_sub(responded_at),
        })
    }
}

#[cfg(test)]
mod tests {
    use milena_runtime::request::{ConnectionPeer, ListenerScope};

    use super::*;

    fn request(api: ApiKey, client: &'static str) -> RequestContext {
        let address = "127.0.0.1:9092".parse().unwrap();
        let peer = ConnectionPeer::anonymous("l".into(), ListenerScope::All, address, address);
        RequestContext {
            peer: Arc::new(peer),
            api,
            version: 1,
            correlation_id: 1,
            client_id: client.into(),
            received_at: Instant::now(),
            frame_bytes: 10,
        }
    }

    /// The requests before a hang are visible, and a busy client does not push out a failed one.
    #[test]
    fn the_last_requests_and_the_failed_ones_are_kept() {
        let recorder = FlightRecorder::default();
        let failed = request(ApiKey::CreateTopics, "a client whose name has forty-two bytes");
        recorder.on_response(&failed, Duration::from_millis(3), ErrorCode::NOT_CONTROLLER);
        for _ in 0..1_000 {
            let fetch = request(ApiKey::Fetch, "reader");
            recorder.on_response(&fetch, Duration::from_micros(70), ErrorCode::NONE);
        }
        let last = recorder.last();
        assert_eq!((last.len(), &*last[0].client, last[0].api), (64, "reader", ApiKey::Fetch));
        let notable = recorder.notable();
        let [one] = notable.as_slice() else { panic!("{notable:?}") };
        assert_eq!((one.api, one.error), (ApiKey::CreateTopics, ErrorCode::NOT_CONTROLLER));
        assert_eq!((&*one.client, one.took.as_millis()), ("a client whose name has forty-tw", 3));
    }

    #[test]
    fn open_requests_are_tracked_until_they_complete() {
        let recorder = FlightRecorder::default();
        let connection = recorder.connected();
        assert_eq!(recorder.open(), []);
        let mark = recorder.begin(&connection, &request(ApiKey::Produce, "writer"));
        assert_eq!(recorder.open()[0].stage, Stage::Running);
        connection.set(Some(mark.at(Stage::Waiting)));
        let open = recorder.open();
        let [one] = open.as_slice() else { panic!("{open:?}") };
        assert_eq!((one.api, &*one.client), (ApiKey::Produce, "writer"));
        assert_eq!(one.stage, Stage::Waiting);
        connection.set(None);
        assert_eq!(recorder.open(), []);
        recorder.begin(&connection, &request(ApiKey::Fetch, "writer"));
        drop(connection);
        assert_eq!(recorder.open(), []);
    }
}
