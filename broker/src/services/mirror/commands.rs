//! Operators' commands and coordinators' steps, on the active controller.

use std::sync::Arc;

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::mirror::CommandContext;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::commands::{LinkChange, LinkStep, MirrorCommand};
use milena_cluster::mirror::ledger;
use milena_protocol::codec::Text;
use milena_runtime::security::audit::AuditedChange;
use milena_runtime::system::entropy;
use milena_runtime::telemetry::names::TruncatedList;

use crate::controller::ControllerHandle;

/// Executes an authorized command, and returns the change to audit.
pub async fn execute(
    controller: &ControllerHandle,
    cluster_id: &Text,
    command: MirrorCommand,
) -> Result<AuditedChange, ControllerError> {
    let command = Arc::new(command);
    loop {
        let (shared, cluster_id, random) =
            (command.clone(), cluster_id.clone(), entropy::random_u64());
        let decided = controller.call(move |controller, now| {
            controller
                .command_mirror(&shared, CommandContext { cluster_id: &cluster_id, now, random })
        });
        if decided.await?? {
            let change = describe(&command);
            info!("{change}");
            return Ok(AuditedChange::of_cluster(change));
        }
    }
}

/// Applies the step of a link's coordinator, and returns the change to audit, if any.
pub async fn apply_step(
    controller: &ControllerHandle,
    step: LinkStep,
) -> Result<Option<AuditedChange>, ControllerError> {
    let link = &step.link;
    let change = match &step.change {
        LinkChange::Add(mirrors) => {
            let names: Vec<&str> = mirrors.iter().map(|mirror| mirror.name.as_str()).collect();
            Some(format!("link {link} creates mirrors: {}", TruncatedList(&names)))
        }
        LinkChange::Cut(cuts) => Some(format!("link {link} truncates {} partitions", cuts.len())),
        LinkChange::Open { ends, .. } => {
            Some(format!("link {link} promotes {} topics", ends.len()))
        }
        _ => None,
    };
    controller.call(move |controller, now| controller.apply_link_step(&step, now)).await??;
    Ok(change.inspect(|change| info!("{change}")).map(AuditedChange::of_cluster))
}

/// The topics that a command would delete.
pub fn deleted_topics(image: &MetadataImage, command: &MirrorCommand) -> Vec<Text> {
    let MirrorCommand::Delete { link, deletes_mirrors: true } = command else { return Vec::new() };
    let mirrors = ledger::topics(image).filter(|(_, it)| it.link == *link && it.is_mirror());
    mirrors.filter_map(|(id, _)| Some(image.topic_by_id(id)?.name().clone())).collect()
}

fn describe(command: &MirrorCommand) -> String {
    let scope = |link: &str, topics: &[String]| match topics {
        [] => format!("link {link}"),
        _ => format!("topics {} of link {link}", TruncatedList(topics)),
    };
    match command {
        MirrorCommand::Create { link, settings, .. } => {
            format!("link {link} created, from {}", settings.bootstrap)
        }
        MirrorCommand::Alter { link, settings, .. } => {
            format!("link {link} altered, from {}", settings.bootstrap)
        }
        MirrorCommand::Pause { link, topics } => format!("{} paused", scope(link, topics)),
        MirrorCommand::Resume { link, topics } => format!("{} resumed", scope(link, topics)),
        MirrorCommand::Truncate { link, partitions } => {
            format!("{} partitions of link {link} truncated", partitions.len())
        }
        MirrorCommand::Skip { link, partitions } => {
            format!("gaps in {} partitions of link {link} accepted", partitions.len())
        }
        MirrorCommand::Promote { link, topics, .. } => {
            format!("promotion of {} requested", scope(link, topics))
        }
        MirrorCommand::Failover { link, topics, .. } => {
            format!("{} failed over", scope(link, topics))
        }
        MirrorCommand::Reverse { link, settings, topics, .. } => {
            format!("{} topics reversed, to link {link} from {}", topics.len(), settings.bootstrap)
        }
        MirrorCommand::Delete { link, deletes_mirrors: true } => {
            format!("link {link} deleted with its mirrors")
        }
        MirrorCommand::Delete { link, .. } => format!("link {link} deleted"),
        MirrorCommand::Fence { topic_ids, fence } => {
            format!("{} topics made read-only for cluster {:?}", topic_ids.len(), fence.cluster_id)
        }
        MirrorCommand::Release { .. } => "read-only topics released".to_owned(),
    }
}
