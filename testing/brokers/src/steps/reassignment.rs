//! A partition is reassigned away from the first node, which alone has synced its newest record.
//!
//! The reassignment finishes, every record that was synced before it stays at its offset, and so do
//! the later ones if the topic is synced or no node loses power.

use milena_client::admin::Move;
use milena_client::consumer::Isolation::ReadUncommitted;
use milena_protocol::ids::{NodeId, PartitionIndex};

use super::requests::{Keys, create_topics, eventually, new_topic, require_records, write};
use super::stage::Stage;
use crate::enumeration::{Partition, RunError, Session, Source, node_id};

const PARTITION: Partition = Partition { topic: "a", index: 0 };

pub(super) async fn run(stage: &Stage, target: &[usize]) -> Result<(), RunError> {
    let (scenario, session) = (stage.scenario, &stage.session);
    let source = (0..scenario.replicas).collect();
    let mut topic = new_topic(PARTITION.topic, &[source], scenario.durability.is_synced());
    if target.len() == 1 {
        topic = topic.config("min.insync.replicas", "1");
    }
    create_topics(session, &[topic]).await?;
    let mut kept = Keys::new();
    for key in ["old-1", "old-2", "old-3"] {
        kept.extend([write(session, PARTITION, key).await?]);
    }
    stage.wait_for_syncs().await;
    kept.extend([write(session, PARTITION, "newest").await?]);
    stage.cluster.wait_for_sync(0).await;

    let target: Vec<NodeId> = target.iter().copied().map(node_id).collect();
    let mut later = Vec::new();
    let operation = async {
        stage.enter("request");
        eventually("stalled", async || request(session, &target).await).await?;
        stage.enter("write");
        later.push(write(session, PARTITION, "during").await?);
        stage.enter("move");
        eventually("stalled", async || require_finished(session, &target).await).await?;
        stage.enter("moved");
        later.push(write(session, PARTITION, "after").await?);
        Ok(())
    };
    stage.perform(operation).await?;

    if stage.keeps_acknowledged() {
        later.into_iter().try_for_each(|record| keep(&mut kept, record))?;
    }
    keep(&mut kept, write(session, PARTITION, "last").await?)?;
    require_records(session, Source::Leader(ReadUncommitted), PARTITION, &kept).await?;
    for node in target {
        require_records(session, Source::Replica(node), PARTITION, &kept).await?;
    }
    stage.require_health().await
}

fn keep(kept: &mut Keys, (offset, key): (i64, String)) -> Result<(), RunError> {
    match kept.insert(offset, key) {
        Some(lost) => Err(format!("lost: offset {offset} of {lost} is used again").into()),
        None => Ok(()),
    }
}

async fn request(session: &Session, target: &[NodeId]) -> Result<(), RunError> {
    let (topic, partition) = (PARTITION.topic.to_owned(), PartitionIndex(PARTITION.index));
    let moves = [Move { topic, partition, replicas: target.to_vec() }];
    for (_, _, accepted) in session.admin.reassign(&moves).await? {
        accepted?;
    }
    Ok(())
}

async fn require_finished(session: &Session, target: &[NodeId]) -> Result<(), RunError> {
    session.refresh().await;
    match session.describe(PARTITION) {
        Some(partition) if partition.replicas == target => Ok(()),
        other => Err(format!("the reassignment does not finish: {other:?}").into()),
    }
}
