//! The workload `namespace`: an owner shares a topic, reaches its limits, and tries to leave its
//! namespace.

use milena_client::ClientError;
use milena_client::admin::{Acl, AclFilter, AclOperation, AclResourceType, Admin, NewTopic};
use milena_cluster::metadata::image::LETTER_NOTES_TOPIC;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;

use super::cycles::{Cycle, Cycles, Team};
use super::owner::{Owner, connect, only};
use super::topic::{CheckedTopic, PARTITIONS, fetch};
use crate::error::RunResult;
use crate::spec::Spec;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::topics;

const GUEST: &str = "pay-guest";
/// It is outside the namespace `pay`, although its name begins alike.
const FOREIGN_TOPIC: &str = "payroll.salaries";
const FILLER_BYTES: usize = 8_000;
const FIRST: PartitionIndex = PartitionIndex(0);
const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

pub fn create(_: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let limits = &["--limit", "partitions=3", "--limit", "disk=100kB"];
    Ok(Cycles::of(Team { namespace: "pay", limits, needs_bucket: false, prepare }))
}

fn prepare(context: &WorkloadContext) -> RunResult<Cycle> {
    context.cluster.credentials().ok_or("it needs a topology with security")?;
    topics::create(context, &describe(context, FOREIGN_TOPIC, 1))?;
    let guest = connect(&context.cluster.user(GUEST, &[])?);
    Ok(Box::new(move |owner| cycle(owner, &guest)))
}

/// A local retention would free the namespace by itself.
fn describe(context: &WorkloadContext, name: &str, partitions: usize) -> NewTopic {
    let mut topic = topics::describe(context, name, partitions as u32);
    topic.configs.retain(|(key, _)| !topics::is_tier_config(key));
    topic
}

fn cycle(owner: &Owner<'_>, guest: &Admin) -> RunResult {
    let described = describe(owner.context, &owner.name("orders"), PARTITIONS);
    let mut topic = CheckedTopic::create(owner, described)?;
    owner.step("writes", async || topic.write(3).await)?;
    share(owner, guest, &mut topic)?;
    owner.step("rejected partitions", async || exceed_partitions(owner, &topic.name).await)?;
    owner.step("denied trespasses", async || trespass(owner).await)?;
    owner.step("rejected writes", async || {
        let has_room = topic.offer(0, FILLER_BYTES).await?;
        if has_room { Err("the namespace is not full".into()) } else { Ok(()) }
    })?;
    owner.step("reads while full", async || {
        topic.offer(1, 0).await?;
        topic.verify(&owner.admin).await
    })?;
    // Otherwise, the next cycle makes room by deleting the topic.
    if owner.cycle.is_multiple_of(2) {
        owner.step("recoveries by a trim", async || {
            // Only a trim of all records frees a segment, and the read finds the unknown ones.
            topic.verify(&owner.admin).await?;
            topic.trim(topic.ends()).await?;
            topic.write(1).await?;
            topic.verify(&owner.admin).await
        })?;
    }
    Ok(())
}

fn read_permission(topic: &str) -> Acl {
    Acl::allow(format!("User:{GUEST}"), AclOperation::Read, AclResourceType::Topic, topic)
}

async fn grant(owner: &Owner<'_>, topic: &str) -> Result<(), ClientError> {
    let results = owner.admin.create_acls(&[read_permission(topic)]).await?;
    results.into_iter().try_for_each(|it| it.map_err(|error| error.of(topic)))
}

/// A broker may lag, so only the time before the first grant has a strict rule.
fn share(owner: &Owner<'_>, guest: &Admin, topic: &mut CheckedTopic<'_>) -> RunResult {
    let name = topic.name.clone();
    let read = async || fetch(guest, &name, FIRST, 0).await;
    owner.step("denied guests", async || {
        owner.expect_rejection("a guest's read", DENIED, read().await)
    })?;
    owner.step("grants", async || {
        grant(owner, &name).await?;
        topic.verify(guest).await
    })?;
    owner.step("revocations", async || {
        let results = owner.admin.delete_acls(&[AclFilter::only(&read_permission(&name))]).await?;
        results.into_iter().try_for_each(|it| it.map(drop))?;
        match read().await {
            Ok(_) => Err("the guest can still read".into()),
            denied => owner.expect_rejection("a guest's read", DENIED, denied),
        }
    })
}

/// Each request would be within the limit without the partitions that exist.
async fn exceed_partitions(owner: &Owner<'_>, existing: &str) -> RunResult {
    let second = describe(owner.context, &owner.name("excess"), PARTITIONS);
    let created = owner.admin.create_topics(&[second], false).await.and_then(only);
    owner.expect_rejection("a topic beyond the limit", ErrorCode::POLICY_VIOLATION, created)?;
    let grown = owner.admin.create_partitions(existing, 2 * PARTITIONS as i32).await;
    owner.expect_rejection("a partition beyond the limit", ErrorCode::POLICY_VIOLATION, grown)
}

async fn trespass(owner: &Owner<'_>) -> RunResult {
    let admin = &owner.admin;
    for topic in admin.list_topics().await? {
        if !owner.owns(&topic.name) && *topic.name != *LETTER_NOTES_TOPIC {
            owner.report(format!("the owner sees the topic {}", topic.name));
        }
    }
    for acl in admin.describe_acls(&AclFilter::default()).await? {
        if !owner.owns(&acl.resource_name) && acl.principal != "Group:pay-owners" {
            owner.report(format!("the owner sees the ACL {acl}"));
        }
    }
    let outside = describe(owner.context, "payroll.bonuses", 1);
    let created = admin.create_topics(&[outside], false).await.and_then(only);
    owner.expect_rejection("a creation outside", DENIED, created)?;
    let deleted = admin.delete_topics(&[FOREIGN_TOPIC]).await.and_then(only);
    owner.expect_rejection("a deletion outside", DENIED, deleted)?;
    owner.expect_rejection(
        "a read outside",
        DENIED,
        fetch(admin, FOREIGN_TOPIC, FIRST, 0).await,
    )?;
    let granted = grant(owner, FOREIGN_TOPIC).await;
    owner.expect_rejection("a grant outside", ErrorCode::CLUSTER_AUTHORIZATION_FAILED, granted)
}
