//! The ways in: each opens a session that has access, and then waits until it has none.
//!
//! They use resources whose names begin with `app`: the topic `app` to read, `app-in` to write, and
//! the groups `app-classic` and `app-share`. The share group reads the topic `queue`, which
//! everyone may read, so that only the group's ACL protects it.

use std::time::Instant;

use milena_harness::TIMEOUT;
use milena_harness::process::Process;
use milena_harness::process::broker::{
    TOPIC, alter_request, fetch_request, records_of, until, until_ok,
};
use milena_harness::process::cluster::{describe, topic};
use milena_protocol::api::Request;
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_protocol::api::share_fetch::{ShareFetchPartition, ShareFetchRequest, ShareFetchTopic};
use milena_protocol::error_code::ErrorCode;

use super::wire::{Http, Kafka, Login};

/// Longer than any test.
const LONG_WAIT_MS: i32 = 600_000;
const FETCH_VERSION: i16 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// A Kafka connection that sends nothing.
    IdleConnection,
    /// A Kafka connection that keeps fetching in a fetch session.
    FetchSession,
    /// A Kafka connection whose requests the active controller decides.
    ForwardedRequest,
    WaitingFetch,
    WaitingShareFetch,
    WaitingJoin,
    /// Requests on a keep-alive connection.
    HttpRequest,
    ConsolePage,
    /// `records:stream`.
    EventStream,
    /// Records that are produced in one chunked request.
    ProduceStream,
}

/// Returns when the session has lost its access.
pub type UntilEnded = Box<dyn FnOnce() + Send>;

impl Way {
    pub const ALL: [Self; 10] = [
        Self::IdleConnection,
        Self::FetchSession,
        Self::ForwardedRequest,
        Self::WaitingFetch,
        Self::WaitingShareFetch,
        Self::WaitingJoin,
        Self::HttpRequest,
        Self::ConsolePage,
        Self::EventStream,
        Self::ProduceStream,
    ];

    pub fn is_http(self) -> bool {
        matches!(
            self,
            Self::HttpRequest | Self::ConsolePage | Self::EventStream | Self::ProduceStream
        )
    }

    /// Opens a session; `None` if it has no access.
    pub fn open(self, node: &Process, login: &Login) -> Option<UntilEnded> {
        if self.is_http() {
            return self.open_http(node, Http::open(node, login)?);
        }
        let connection = Kafka::open(node, login)?;
        match self {
            Self::WaitingShareFetch => wait_in_share_fetch(node, connection),
            _ => self.open_on(connection),
        }
    }

    /// Opens a session on a Kafka connection; not for a share fetch.
    pub fn open_on(self, mut connection: Kafka) -> Option<UntilEnded> {
        let first = FetchRequest { session_epoch: 0, ..fetch_request("app", 0, 0) };
        let first = connection.call(&first, FETCH_VERSION).filter(is_allowed)?;
        match self {
            Self::IdleConnection => Some(Box::new(move || {
                assert!(connection.receive::<ApiVersionsRequest>(0).is_none());
            })),
            Self::FetchSession => {
                let session_id = first.session_id;
                let mut next = FetchRequest { session_id, session_epoch: 0, ..Default::default() };
                repeat(move || {
                    next.session_epoch += 1;
                    connection.call(&next, FETCH_VERSION).is_some_and(|it| is_allowed(&it))
                })
            }
            Self::ForwardedRequest => repeat(move || may_alter_topic(&mut connection)),
            Self::WaitingFetch => wait_in_fetch(connection),
            Self::WaitingJoin => wait_in_join(connection),
            _ => panic!("{self:?} needs more than a connection"),
        }
    }

    fn open_http(self, node: &Process, mut http: Http) -> Option<UntilEnded> {
        let topics = format!("/v3/clusters/{}/topics", describe(&mut node.connect()).cluster_id);
        let records = format!("{topics}/app/partitions/0/records");
        match self {
            Self::HttpRequest => repeat(move || is_ok(http.get(&format!("{records}?offset=0")))),
            Self::ConsolePage => repeat(move || is_ok(http.get("/console/topics/app"))),
            Self::EventStream => {
                http.send_head("GET", &format!("{records}:stream"), "")?;
                http.read_head().filter(|(status, _)| *status == 200)?;
                Some(Box::new(move || {
                    let deadline = Instant::now() + TIMEOUT;
                    while let Some(event) = http.read_chunk() {
                        assert!(!event.contains("event: record"), "{event}");
                        assert!(Instant::now() < deadline, "the stream is still open");
                    }
                }))
            }
            _ => {
                let headers = "Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n";
                http.send_head("POST", &format!("{topics}/app-in/records"), headers)?;
                http.read_head().filter(|(status, _)| *status == 200)?;
                repeat(move || {
                    let report = http.send_chunk("{}").and_then(|()| http.read_chunk());
                    report.is_some_and(|report| !report.contains("\"error_code\":40"))
                })
            }
        }
    }
}

/// A session that repeats a request; `None` if the first has no access.
fn repeat(mut has_access: impl FnMut() -> bool + Send + 'static) -> Option<UntilEnded> {
    has_access().then_some(())?;
    Some(Box::new(move || until("the session loses its access", || !has_access())))
}

/// A server error is no denial: leaders may change on a busy machine.
fn is_ok(status: Option<u16>) -> bool {
    assert!(matches!(status, None | Some(200 | 401 | 403 | 404 | 429 | 500..)), "{status:?}");
    matches!(status, Some(200 | 500..))
}

pub fn is_allowed(response: &FetchResponse) -> bool {
    assert_eq!(response.error_code, ErrorCode::NONE);
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.error_code != ErrorCode::TOPIC_AUTHORIZATION_FAILED)
}

/// A session with a request that waits. It is sent again after a response that is no denial, as
/// after a change of the leader or the coordinator.
fn wait_in<R: Request + Send + 'static>(
    mut connection: Kafka,
    (request, version): (R, i16),
    is_denial: fn(&R::Response) -> bool,
) -> Option<UntilEnded> {
    connection.send(&request, version)?;
    Some(Box::new(move || {
        until("the session loses its access", || {
            connection.receive::<R>(version).is_none_or(|response| is_denial(&response))
                || connection.send(&request, version).is_none()
        });
    }))
}

fn may_alter_topic(connection: &mut Kafka) -> bool {
    let mut request = alter_request(TOPIC, "app", &[]);
    request.validate_only = true;
    until_ok(|| match connection.call(&request, 1).map(|it| it.responses[0].error_code) {
        Some(ErrorCode::NONE) => Ok(true),
        Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        | None => Ok(false),
        // The quorum may be electing a leader.
        Some(code) => Err(format!("a decision instead of {code}")),
    })
}

fn wait_in_fetch(connection: Kafka) -> Option<UntilEnded> {
    wait_in(connection, (fetch_request("app", 0, LONG_WAIT_MS), FETCH_VERSION), |response| {
        assert!(records_of(&response.responses[0].partitions[0]).is_empty(), "it got records");
        !is_allowed(response)
    })
}

fn wait_in_share_fetch(node: &Process, connection: Kafka) -> Option<UntilEnded> {
    let queue = ShareFetchTopic {
        topic_id: topic(&mut node.connect(), "queue").topic_id,
        partitions: vec![ShareFetchPartition::default()],
    };
    let request = ShareFetchRequest {
        group_id: Some("app-share".into()),
        member_id: Some("member".into()),
        max_wait_ms: LONG_WAIT_MS,
        max_bytes: 1 << 20,
        max_records: 10,
        topics: vec![queue],
        ..Default::default()
    };
    wait_in(connection, (request, 1), |response| {
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        assert!(partitions.all(|it| it.acquired_records.is_empty()), "it got records");
        response.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED
    })
}

fn wait_in_join(connection: Kafka) -> Option<UntilEnded> {
    let request = JoinGroupRequest {
        group_id: "app-classic".into(),
        session_timeout_ms: LONG_WAIT_MS,
        rebalance_timeout_ms: LONG_WAIT_MS,
        protocol_type: "test".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "any".into(), ..Default::default() }],
        ..Default::default()
    };
    wait_in(connection, (request, 3), |it| it.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED)
}
