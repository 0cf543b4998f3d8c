//! One quorum member with its clock, and builders for the messages of the others.

use std::time::Duration;

use bytes::Bytes;
use milena_cluster::quorum::{
    CorrelationId, EpochStart, FetchRequest, KraftMember, QuorumEnvelope, QuorumFetchResult,
    QuorumInput, QuorumMembership, QuorumMessage, QuorumOutput, QuorumRequest, QuorumResponse,
    QuorumState, QuorumTimeouts, ReplicaKey, ReplicatedBatch, ResponseBody, RestoredLog,
    RestoredMember, Voter, VoterSet,
};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};

pub struct MemberFixture {
    pub machine: KraftMember,
    pub now: u64,
}

pub fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id: NodeId(id), directory_id: Uuid::from_u128(1000 + id as u128) }
}

pub fn voters(ids: &[i32]) -> VoterSet {
    ids.iter().map(|id| Voter::bare(key(*id))).collect()
}

pub fn restored(id: i32, of: &[i32]) -> RestoredMember {
    RestoredMember {
        me: Voter::bare(key(id)),
        cluster_id: "cluster".into(),
        seed: id as u64,
        timing: QuorumTimeouts::default(),
        state: QuorumState::default(),
        log: RestoredLog::default(),
        base: QuorumMembership { kraft_version: 1, voters: voters(of) },
        control: Vec::new(),
        bootstrap_count: 0,
    }
}

/// A member that last knew node 1 as the leader of epoch 5, and has offsets 0–9 of that epoch.
pub fn restarted(id: i32, of: &[i32]) -> RestoredMember {
    RestoredMember { state: state(5, 1), log: log(5, 10), ..restored(id, of) }
}

/// Builds a log of one epoch, as found on startup.
pub fn log(epoch: i32, end_offset: i64) -> RestoredLog {
    let epochs = vec![EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset::ZERO }];
    RestoredLog { snapshot: None, epochs, end_offset: Offset(end_offset) }
}

pub fn state(epoch: i32, leader: i32) -> QuorumState {
    QuorumState {
        leader_id: NodeId(leader),
        leader_epoch: LeaderEpoch(epoch),
        ..QuorumState::default()
    }
}

pub fn batch(base: i64, end: i64, epoch: i32) -> ReplicatedBatch {
    ReplicatedBatch {
        base_offset: Offset(base),
        end_offset: Offset(end),
        epoch: LeaderEpoch(epoch),
        control: Vec::new(),
        bytes: Bytes::from_static(b"records"),
    }
}

pub fn batches(high_watermark: i64, batches: Vec<ReplicatedBatch>) -> ResponseBody {
    ResponseBody::Fetch(QuorumFetchResult::Batches {
        high_watermark: Some(Offset(high_watermark)),
        batches,
    })
}

impl MemberFixture {
    pub fn new(restored: RestoredMember) -> Self {
        Self { machine: KraftMember::restore(restored, ClockReading::default()), now: 0 }
    }

    pub fn step(&mut self, input: QuorumInput) -> Vec<QuorumOutput> {
        let now =
            ClockReading { instant: MonotonicTime(self.now), wall: Timestamp(self.now as i64) };
        let mut outputs = Vec::new();
        self.machine.step(now, input, &mut outputs);
        outputs
    }

    /// Lets time pass and sends a tick at each deadline.
    pub fn wait(&mut self, span: Duration) -> Vec<QuorumOutput> {
        let end = MonotonicTime(self.now).plus(span);
        let mut outputs = Vec::new();
        while let Some(at) = self.machine.deadline().filter(|at| *at <= end) {
            self.now = self.now.max(at.0);
            outputs.extend(self.step(QuorumInput::Tick));
        }
        self.now = end.0;
        outputs
    }

    pub fn request(&mut self, from: i32, request: QuorumRequest) -> Vec<QuorumOutput> {
        let message = QuorumMessage::Request(request);
        let correlation = CorrelationId(7);
        self.step(QuorumInput::Receive(QuorumEnvelope { peer: NodeId(from), correlation, message }))
    }

    pub fn respond(
        &mut self,
        sent: &(NodeId, CorrelationId),
        epoch: i32,
        leader: i32,
        error: ErrorCode,
        body: ResponseBody,
    ) -> Vec<QuorumOutput> {
        let response = QuorumResponse {
            error,
            epoch: LeaderEpoch(epoch),
            leader: NodeId(leader),
            leader_endpoints: Vec::new(),
            body,
        };
        let message = QuorumMessage::Response(response);
        self.step(QuorumInput::Receive(QuorumEnvelope {
            peer: sent.0,
            correlation: sent.1,
            message,
        }))
    }

    pub fn flush(&mut self) -> Vec<QuorumOutput> {
        let (generation, end) = (self.machine.log().generation(), self.machine.log_end_offset());
        self.step(QuorumInput::Flushed(generation, end))
    }

    pub fn role(&self) -> &'static str {
        self.machine.role().name()
    }

    /// Starts an election, which the member wins with these votes.
    pub fn elect(&mut self, by: &[i32]) -> Vec<QuorumOutput> {
        let mut outputs = self.wait(Duration::from_secs(4));
        for is_real in [false, true] {
            let sent = votes(&outputs);
            let requested: Vec<_> =
                sent.iter().filter(|(to, _)| by.contains(&to.0)).copied().collect();
            assert!(!requested.is_empty(), "no vote was requested, real: {is_real}");
            let epoch = self.machine.epoch().0;
            outputs = Vec::new();
            for sent in requested.iter().rev().take(by.len()) {
                let granted = ResponseBody::Vote { granted: true };
                outputs.extend(self.respond(sent, epoch, -1, ErrorCode::NONE, granted));
            }
        }
        assert_eq!(self.role(), "leader");
        outputs
    }

    /// Delivers a replica's fetch to this leader.
    pub fn fetched(&mut self, from: i32, end: i64, last_epoch: i32) -> Vec<QuorumOutput> {
        let request = FetchRequest {
            replica: key(from),
            epoch: self.machine.epoch(),
            fetch_offset: Offset(end),
            last_epoch: LeaderEpoch(last_epoch),
            high_watermark: None,
            max_wait: Duration::from_millis(500),
            max_bytes: 1 << 20,
        };
        self.request(from, QuorumRequest::Fetch(request))
    }
}

pub fn sent(
    outputs: &[QuorumOutput],
    is_it: impl Fn(&QuorumRequest) -> bool,
) -> Vec<(NodeId, CorrelationId)> {
    outputs
        .iter()
        .filter_map(|output| match output {
            QuorumOutput::Send(QuorumEnvelope {
                peer,
                correlation,
                message: QuorumMessage::Request(request),
            }) if is_it(request) => Some((*peer, *correlation)),
            _ => None,
        })
        .collect()
}

pub fn responses(outputs: &[QuorumOutput]) -> impl Iterator<Item = &QuorumResponse> {
    outputs.iter().filter_map(|output| match output {
        QuorumOutput::Send(QuorumEnvelope { message: QuorumMessage::Response(it), .. }) => Some(it),
        _ => None,
    })
}

pub fn votes(outputs: &[QuorumOutput]) -> Vec<(NodeId, CorrelationId)> {
    sent(outputs, |request| matches!(request, QuorumRequest::Vote(_)))
}

pub fn fetches(outputs: &[QuorumOutput]) -> Vec<(NodeId, CorrelationId)> {
    sent(outputs, |request| matches!(request, QuorumRequest::Fetch(_)))
}

/// Builds a follower of node 1 in epoch 5, with offsets 0–9 of that epoch, and returns its
/// in-flight fetch too.
pub fn follower() -> (MemberFixture, (NodeId, CorrelationId)) {
    let mut member = MemberFixture::new(restarted(2, &[1, 2, 3]));
    let fetch = fetches(&member.step(QuorumInput::Tick))[0];
    (member, fetch)
}

/// Builds node 1 of three with the same log, which node 2 has just elected.
pub fn elected_leader() -> MemberFixture {
    let found = RestoredMember { log: log(5, 10), ..restored(1, &[1, 2, 3]) };
    let mut member = MemberFixture::new(found);
    member.elect(&[2]);
    member
}
