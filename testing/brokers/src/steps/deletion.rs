//! A topic is deleted, in one scenario while the last node is down. Its files go away on every
//! node, and another topic keeps its records.

use std::ops::Range;

use milena_client::consumer::Isolation::ReadUncommitted;
use milena_protocol::error_code::ErrorCode;

use super::requests::{Keys, create_topics, eventually, new_topic, require_records, write};
use super::stage::Stage;
use crate::enumeration::{Partition, RunError, Session, Source};

const DELETED: Partition = Partition { topic: "a", index: 0 };
const KEPT: Partition = Partition { topic: "b", index: 0 };

pub(super) async fn run(stage: &Stage, is_node_down: bool) -> Result<(), RunError> {
    let (session, nodes) = (&stage.session, stage.scenario.nodes);
    let topic = |it: Partition| new_topic(it.topic, &[(0..nodes).collect()], false);
    create_topics(session, &[DELETED, KEPT].map(topic)).await?;
    let mut kept = Keys::new();
    for key in ["old-1", "old-2", "old-3"] {
        write(session, DELETED, key).await?;
        kept.extend([write(session, KEPT, key).await?]);
    }
    stage.wait_for_syncs().await;
    write(session, DELETED, "unsynced").await?;
    let running = nodes - usize::from(is_node_down);
    if is_node_down {
        stage.cluster.kill(running).await;
    }

    let operation = async {
        stage.enter("delete");
        eventually("stalled", async || delete(session).await).await?;
        stage.enter("remove");
        require_no_files(stage, 0..running).await?;
        if is_node_down {
            stage.enter("return");
            stage.cluster.start(running).await;
            require_no_files(stage, running..nodes).await?;
        }
        Ok(())
    };
    stage.perform(operation).await?;

    // A power cut can bring files back.
    require_no_files(stage, 0..nodes).await?;
    require_records(session, Source::Leader(ReadUncommitted), KEPT, &kept).await?;
    stage.require_health().await
}

async fn delete(session: &Session) -> Result<(), RunError> {
    for (_, deleted) in session.admin.delete_topics(&[DELETED.topic]).await? {
        match deleted {
            // The response to an earlier attempt was lost.
            Err(rejected) if rejected.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            other => other?,
        }
    }
    Ok(())
}

async fn require_no_files(stage: &Stage, nodes: Range<usize>) -> Result<(), RunError> {
    eventually("leftover", async || {
        // A node keeps its stray logs until an operator has done this.
        nodes.clone().try_for_each(|it| stage.cluster.volume(it).delete_quarantined_metadata())?;
        let mut left =
            nodes.clone().flat_map(|it| stage.cluster.volume(it).entries_of(DELETED.topic));
        left.next().map_or(Ok(()), |path| Err(path.display().to_string().into()))
    })
    .await
}
