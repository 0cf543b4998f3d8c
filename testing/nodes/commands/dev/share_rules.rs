//! The effects of fault rules on a share session.

use milena_harness::command::CommandLine;
use milena_harness::group_client::join_share_group;
use milena_harness::process::Connection;
use milena_harness::process::broker::{batch, until_produced, until_some};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::share_acknowledge::ShareAcknowledgeRequest;
use milena_protocol::api::share_fetch::{ShareFetchPartitionResponse, ShareFetchRequest};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;

use super::fixture::Dev;

const MEMBER: &str = "member";
const FAILURE: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;
const ACCEPT: i8 = 1;

/// A member of the group `g` with a session for the empty topic `t`.
struct Member {
    connection: Connection,
    topic_id: Uuid,
    next_epoch: i32,
}

impl Member {
    fn join(dev: &Dev) -> Self {
        dev.run("group config g --set share.auto.offset.reset=earliest");
        let mut connection = dev.connect(1);
        // This creates the topic of the groups.
        connection.ask(&FindCoordinatorRequest { key: "g".into(), ..Default::default() }, 3);
        join_share_group(&mut connection, "g", "t");
        let all = MetadataRequest { topics: None, ..Default::default() };
        let topics = connection.ask(&all, 12).topics;
        let topic_id = topics.iter().find(|it| it.name.as_deref() == Some("t")).unwrap().topic_id;
        let mut member = Self { connection, topic_id, next_epoch: 0 };
        member.fetch();
        member
    }

    /// Names the partition only in the session's first request.
    fn fetch(&mut self) -> Option<ShareFetchPartitionResponse> {
        let mut request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(MEMBER.into()),
            share_session_epoch: self.next_epoch,
            max_records: 10,
            ..Default::default()
        };
        if self.next_epoch == 0 {
            let topic = request.topics.push_mut(Default::default());
            topic.topic_id = self.topic_id;
            topic.partitions.push(Default::default());
        }
        self.next_epoch += 1;
        let mut response = self.connection.ask(&request, 1);
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.responses.pop()?.partitions.pop()
    }

    fn await_delivery_count(&mut self) -> i16 {
        until_some("a record", || self.fetch()?.acquired_records.pop()).delivery_count
    }

    fn accept_first_record(&mut self) -> ErrorCode {
        let mut request = ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(MEMBER.into()),
            share_session_epoch: self.next_epoch,
            ..Default::default()
        };
        let topic = request.topics.push_mut(Default::default());
        topic.topic_id = self.topic_id;
        let batches = &mut topic.partitions.push_mut(Default::default()).acknowledgement_batches;
        batches.push_mut(Default::default()).acknowledge_types = vec![ACCEPT];
        self.next_epoch += 1;
        self.connection.ask(&request, 1).responses[0].partitions[0].error_code
    }
}

#[test]
fn a_failed_share_fetch_acquires_nothing_and_keeps_its_session() {
    let dev = Dev::start("--topic t");
    let mut member = Member::join(&dev);
    until_produced(&mut dev.connect(1), "t", batch(&[1]));
    dev.run("fault add error --api ShareFetch --topic t --error NOT_LEADER_OR_FOLLOWER --count 2");
    assert_eq!([(); 2].map(|()| member.fetch().unwrap().error_code), [FAILURE; 2]);
    assert_eq!(member.await_delivery_count(), 1);
}

#[test]
fn a_failed_acknowledgement_is_not_applied_and_keeps_its_session() {
    let dev = Dev::start("--topic t");
    let mut member = Member::join(&dev);
    until_produced(&mut dev.connect(1), "t", batch(&[1]));
    member.await_delivery_count();
    dev.run("fault add error --api ShareAcknowledge --error NOT_LEADER_OR_FOLLOWER --count 1");
    assert_eq!([(); 2].map(|()| member.accept_first_record()), [FAILURE, ErrorCode::NONE]);
}
