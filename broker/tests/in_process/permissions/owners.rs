//! Walks every API as the owner of a namespace, with the names of another team.

use milena_broker::api::{ResponseAction, api_table};
use milena_cluster::metadata::image::{ConfigResource, LETTER_NOTES_TOPIC};
use milena_cluster::teams::{Namespace, Precondition, TeamChange, TeamChanges};
use milena_protocol::api::ApiKey;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use milena_reports::command::Command;

use super::cases::{Names, named_cases, records};
use super::node::{RunningNode, frame};
use super::{EXISTING, Fixture, OFFSET_TOPIC, READERS, SHARERS, faults, join, prepare, state};

/// These serve an owner's own part where other users get an error.
const CONFINED: [ApiKey; 6] = [
    ApiKey::DescribeAcls,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::DescribeClientQuotas,
    ApiKey::ListConfigResources,
    ApiKey::InitProducerId,
];

#[test]
fn an_owner_neither_changes_nor_sees_anything_outside_its_namespace() {
    let node = RunningNode::start();
    let mut fixture = Fixture { existing: prepare(&node), unused: 0 };
    node.allow_on("other", super::AclOperation::Read, EXISTING);
    let owners = ["User:owner", "User:second"].map(str::to_owned).into();
    let pay = Namespace { owners, ..Namespace::new("pay") };
    let changes = vec![TeamChange::PutNamespace(pay.into(), Precondition::Any)];
    let command = Command::Teams(TeamChanges { changes, validate_only: false });
    assert!(node.admin().ask(0, &command.to_request()).error_code.is_none());
    let mut found = Vec::new();
    for api in api_table::served() {
        let (name, cases) = named_cases(api);
        let is_confined = CONFINED.iter().any(|key| format!("{key:?}") == name);
        join(&node);
        for case in &cases {
            let before = state(&node);
            let mut own = Vec::new();
            if is_confined {
                let response = (case.ask)(&node.user("owner"), &fixture.existing);
                let secrets = [EXISTING, OFFSET_TOPIC, READERS, SHARERS, "User:other"];
                let reveals = secrets.iter().any(|secret| response.contains(secret));
                own.extend(reveals.then(|| format!("reveals a name: {response}")));
            } else {
                own = faults(&node, case, &mut fixture, ("owner", &[]));
            }
            own.extend((state(&node) != before).then(|| "changes something".to_owned()));
            found.extend(own.into_iter().map(|fault| format!("{name} {fault}")));
        }
    }
    found.extend(faults_of_large_notes(&node, fixture.existing));
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// Notes belong to no namespace, and must exhaust neither the disk nor the memory.
fn faults_of_large_notes(node: &RunningNode, names: Names) -> Vec<String> {
    let ids = node.create_topics(&["pay.letters", LETTER_NOTES_TOPIC], 1);
    let notes = Names { name: LETTER_NOTES_TOPIC.into(), topic_id: ids[1], ..names };
    let settings = [("segment.bytes", "1048576"), ("min.compaction.lag.ms", "86400000")];
    let configs = Vec::from(settings.map(|(name, value)| IncrementalAlterConfigsConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    }));
    let (resource_type, resource_name) = (ConfigResource::TOPIC, notes.name.clone());
    let resources = vec![IncrementalAlterConfigsResource { resource_type, resource_name, configs }];
    let change = IncrementalAlterConfigsRequest { resources, validate_only: false };
    assert_eq!(node.admin().ask(1, &change).responses[0].error_code, ErrorCode::NONE);
    let write = |user, bytes| {
        let (mut batch, key) =
            (BatchBuilder::new(BatchOptions::default()), format!("{} 0", ids[0]));
        batch.append(Timestamp(1), Some(key.as_bytes()), Some(&vec![b'1'; bytes]), &[]);
        let mut request = records::produce(&notes, None);
        request.topic_data[0].partition_data[0].records = Some(Records(batch.build().unwrap()));
        node.user(user).ask(9, &request).responses[0].partition_responses[0].error_code
    };
    let admitted = (0..9).take_while(|_| write("owner", 1_000_000).is_none()).count();
    let mut faults = Vec::from_iter((admitted != 6).then(|| format!("{admitted} notes fit")));
    assert_eq!([write("second", 100), write("admin", 1_000_000)], [ErrorCode::NONE; 2]);

    let mut fetch = records::fetch(&notes, notes.topic_id, NodeId::NONE);
    let partitions = &mut fetch.topics[0].partitions;
    partitions[0].partition_max_bytes = 1 << 20;
    *partitions = vec![partitions[0].clone(); 8];
    let ResponseAction::SendFiles(chunks, _, accounting) =
        node.user("owner").dispatch(frame(12, &fetch))
    else {
        panic!("the owner gets no notes");
    };
    let (copied, mapped) = (chunks.concat().len() / 1_000_000, accounting.mapped_bytes);
    faults.extend((copied != 5).then(|| format!("a fetch copies {copied} notes")));
    faults.extend((mapped > 0).then(|| format!("{mapped} copied bytes count as mapped")));
    faults
}
