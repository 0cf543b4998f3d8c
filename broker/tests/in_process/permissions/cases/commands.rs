//! The commands of ExecuteCommand. None of these changes anything if it is allowed.

use milena_broker::access::AclOperation::{Alter, ClusterAction, Create, Delete, Read};
use milena_broker::access::AclResourceType::{Cluster, Group, Topic};
use milena_cluster::controller::balance::BalanceCommand;
use milena_cluster::controller::endpoints::BrokerEndpoints;
use milena_cluster::mirror::commands::{LinkChange, LinkStep, MirrorCommand};
use milena_cluster::previous_password::PasswordRotation;
use milena_cluster::purge::{PurgeGoal, PurgeRequest};
use milena_cluster::sign_out::SignOut;
use milena_cluster::teams::TeamChanges;
use milena_cluster::tier::RestoreRequest;
use milena_protocol::acl::{AclPatternType, AclPermission};
use milena_reports::command::{
    AclFields, AlterJobs, CaCommand, CheckCertificate, Command, JobAction, RestoreTopic,
    SkipDamaged, ValidateAcls,
};

use super::{CLUSTER, Case, GROUP, TOPIC};

/// One case for each kind of command.
pub fn cases() -> Vec<Case> {
    let case = |command: fn(String) -> Command| {
        Case::new(0, move |names| command(names.name.to_string()).to_request())
    };
    let dry_run = |command: fn(String) -> Command| {
        Case::new(0, move |it| Command::Validate(command(it.name.to_string()).into()).to_request())
    };
    let skip =
        |topic| Command::SkipDamaged(SkipDamaged { broker: 1, topic, partition: 0, offsets: 0..1 });
    let pause = |link| Command::Mirror(MirrorCommand::Pause { link, topics: Vec::new() });
    let step = |link| {
        let change = LinkChange::Add(Vec::new());
        Command::LinkStep(LinkStep { link, source_cluster_id: String::new(), change })
    };
    let purge = |name: String| {
        let (group, action) = (name.clone(), JobAction::Purge);
        let jobs = AlterJobs {
            broker: 1,
            group,
            topic: name,
            topic_id: None,
            partition: 9,
            action,
            validate_only: true,
        };
        Command::AlterJobs(jobs)
    };
    let rotate =
        |user| Command::RotatePassword(PasswordRotation { user, keys: Vec::new(), keep_old_ms: 0 });
    // No topic has partitions without an id, so the controller rejects it.
    let purge_topic = |topic| {
        Command::Purge(PurgeRequest { topic, topic_id: None, goals: vec![PurgeGoal::default()] })
    };
    let restore = |name| Command::RestoreTopic(RestoreTopic { name, id: String::new() });
    let validate_acl = |resource_name| {
        let acl = AclFields {
            resource_type: Topic.code(),
            resource_name,
            pattern_type: AclPatternType::Literal.code(),
            principal: "User:new".to_owned(),
            host: "*".to_owned(),
            operation: Read.code(),
            permission_type: AclPermission::Allow.code(),
        };
        Command::ValidateAcls(ValidateAcls { acls: vec![acl], is_deletion: false })
    };
    vec![
        case(purge_topic)
            .when("to purge a topic")
            .needs(&[(Delete, Topic)], "error_code", TOPIC)
            .needs(&[(Alter, Cluster)], "error_code", CLUSTER),
        case(|topic| Command::EndPurge { topic, number: 0 }).when("to end a purge").needs(
            &[(ClusterAction, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(|_| Command::Balance(BalanceCommand::CancelDrain { broker: 9 }))
            .when("for the balancer")
            .needs(&[(Alter, Cluster)], "error_code", CLUSTER),
        case(|_| Command::Teams(TeamChanges { changes: Vec::new(), validate_only: true }))
            .when("for namespaces and groups of users")
            .needs(&[(Alter, Cluster)], "error_code", CLUSTER),
        case(Command::ReadSalts).when("to read the salts of a user").needs(
            &[(Alter, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(rotate).when("to keep an old password").needs(
            &[(Alter, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(|user| Command::SignOut(SignOut { token_id: String::new(), user, expires_at_ms: 0 }))
            .when("to end a session of the console")
            .needs(&[(ClusterAction, Cluster)], "error_code", CLUSTER),
        case(|_| {
            Command::StoreEndpoints(BrokerEndpoints { broker: 9, epoch: 0, endpoints: vec![] })
        })
        .when("to publish new listeners")
        .needs(&[(ClusterAction, Cluster)], "error_code", CLUSTER),
        case(|_| {
            Command::CheckCertificate(CheckCertificate {
                node: 1,
                is_of_controller: false,
                chain: vec![],
            })
        })
        .when("to try a node's new certificate")
        .needs(&[(ClusterAction, Cluster)], "error_code", CLUSTER),
        case(|_| Command::NoteFills(Vec::new())).when("to report full namespaces").needs(
            &[(ClusterAction, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(|_| Command::Ca(CaCommand::Revoke { node_id: 9 })).when("for the CA").needs(
            &[(Alter, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(pause).when("for links").needs(&[(Alter, Cluster)], "error_code", CLUSTER),
        case(step).when("for a link's coordinator").needs(
            &[(ClusterAction, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(skip).when("to skip damaged records").needs(&[(Delete, Topic)], "error_code", TOPIC),
        case(purge)
            .when("to retry, skip or purge jobs")
            .needs(&[(Delete, Group)], "error_code", GROUP)
            .needs(&[(Read, Topic)], "error_code", TOPIC),
        case(|target| Command::CopyTopic(RestoreRequest { target, ..RestoreRequest::default() }))
            .when("to restore a copy of a topic")
            .needs(&[(Create, Cluster), (Create, Topic)], "error_code", TOPIC)
            .needs(&[(Alter, Cluster)], "error_code", TOPIC),
        case(Command::CancelRestore).when("to cancel a restore").needs(
            &[(Alter, Cluster)],
            "error_code",
            CLUSTER,
        ),
        case(restore)
            .when("to restore a topic")
            .needs(&[(Create, Cluster), (Create, Topic)], "error_code", TOPIC)
            .needs(&[(Alter, Cluster)], "error_code", TOPIC),
        dry_run(restore)
            .when("for the dry run of a restore")
            .needs(&[(Create, Cluster), (Create, Topic)], "error_code", TOPIC)
            .needs(&[(Alter, Cluster)], "error_code", TOPIC),
        dry_run(purge_topic)
            .when("for the dry run of a purge")
            .needs(&[(Delete, Topic)], "error_code", TOPIC)
            .needs(&[(Alter, Cluster)], "error_code", CLUSTER),
        dry_run(skip).when("for the dry run of skipping damaged records").needs(
            &[(Delete, Topic)],
            "error_code",
            TOPIC,
        ),
        case(validate_acl).when("for the dry run of a change of ACLs").needs(
            &[(Alter, Cluster)],
            "error_code",
            CLUSTER,
        ),
    ]
}
