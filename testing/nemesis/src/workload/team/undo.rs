//! The workload `undo`: an owner trims and deletes a topic, and undoes both with
//! `milena topic restore`. A copy must have every record, and the topic itself the untrimmed ones.

use std::collections::BTreeMap;

use milena_protocol::ids::{Offset, PartitionIndex};

use super::cycles::{Cycle, Cycles, Team};
use super::owner::{Owner, UNDO_MS};
use super::topic::{CheckedTopic, PARTITIONS};
use crate::error::RunResult;
use crate::spec::Spec;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::topics;

const GROUP: &str = "shop.readers";
/// An hour, which is longer than any cycle.
const UNDO_WINDOW_MS: &str = "3600000";

pub fn create(_: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let prepare = |_: &WorkloadContext| -> RunResult<Cycle> { Ok(Box::new(cycle)) };
    Ok(Cycles::of(Team { namespace: "shop", limits: &[], needs_bucket: true, prepare }))
}

fn cycle(owner: &Owner<'_>) -> RunResult {
    let (admin, name) = (&owner.admin, owner.name("orders"));
    let mut described = topics::describe(owner.context, &name, PARTITIONS as u32);
    if !owner.context.is_tiered {
        described = described.config("remote.storage.enable", "true");
    }
    let mut topic = CheckedTopic::create(owner, described.config(UNDO_MS, UNDO_WINDOW_MS))?;
    owner.step("writes", async || topic.write(3).await)?;

    // The last writes before each mistake have had no time to reach the bucket.
    let trimmed = topic.ends().map(|end| end - 1 + (owner.cycle % 3).cast_signed());
    owner.step("trims", async || {
        topic.write(1).await?;
        topic.trim(trimmed).await
    })?;
    copy(owner, &mut topic, "undone trims", "untrimmed")?;

    let committed = Offset(topic.ends()[0]);
    let offsets = BTreeMap::from([((name.clone(), PartitionIndex(0)), committed)]);
    owner.step("commits", async || {
        let results = admin.set_group_offsets(GROUP, &offsets).await?;
        Ok(results.into_iter().try_for_each(|it| it.1)?)
    })?;
    let mut is_written = false;
    owner.step("deletions", async || {
        if !is_written {
            topic.write(2).await?;
            is_written = true;
        }
        owner.delete(&name).await
    })?;
    copy(owner, &mut topic, "copies of deleted topics", "undeleted")?;
    owner.step("undone deletions", async || {
        // Only a write proves that the topic is back: a lagging broker still serves the old one.
        restore(owner, &name, &name, async || {
            topic.write(1).await?;
            topic.verify(admin).await
        })
        .await
    })?;

    owner.step("checks of offsets", async || {
        let mut found = admin.group_offsets(GROUP).await?;
        found.retain(|(topic, _), _| topic.starts_with(&owner.name("")));
        if found.values().any(|offset| *offset > committed) {
            owner.report(format!("a group at offset {committed} is restored as {found:?}"));
        }
        // A restore may take an earlier offset, and an interrupted one sets none.
        let is_exact = offsets.iter().all(|(key, offset)| found.get(key) == Some(offset));
        owner.count("restored offsets", is_exact);
        Ok(())
    })
}

fn copy(
    owner: &Owner<'_>,
    topic: &mut CheckedTopic<'_>,
    event: &'static str,
    role: &str,
) -> RunResult {
    let (source, target) = (topic.name.clone(), owner.name(role));
    owner.step(event, async || {
        let verify = async || topic.verify_as(&owner.admin, &target, [0; PARTITIONS]).await;
        restore(owner, &source, &target, verify).await
    })
}

/// A failed command may have begun the restore, so only `verify` decides.
async fn restore(
    owner: &Owner<'_>,
    source: &str,
    target: &str,
    verify: impl AsyncFnOnce() -> RunResult,
) -> RunResult {
    let restored = owner.context.cluster.administer(&["topic", "restore", source, "--as", target]);
    verify().await.inspect_err(|error| {
        let command = restored.map_or_else(|it| it.to_string(), |_| "succeeded".to_owned());
        eprintln!("a restore to {target} is incomplete: {error}; its command: {command}");
    })
}
