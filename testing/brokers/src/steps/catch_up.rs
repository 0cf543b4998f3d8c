//! A follower returns, copies the records that its leader has synced, and joins the ISR. The leader
//! then stays down for longer than the follower waits for it, so the follower must have them all.

use std::time::Duration;

use milena_client::consumer::Isolation::ReadUncommitted;
use milena_protocol::record::builder::BatchOptions;
use tokio::time::{Instant, sleep};

use super::requests::{
    Keys, VALUE_BYTES, batch, create_topics, eventually, new_topic, require_records, try_write,
    write,
};
use super::stage::Stage;
use crate::enumeration::{Partition, RunError, Session, Source, node_id};

const PARTITION: Partition = Partition { topic: "a", index: 0 };
const LEADER: usize = 0;
const FOLLOWER: usize = 1;
/// Longer than a replica waits for better logs after a power cut.
const OUTAGE: Duration = Duration::from_secs(40);
/// The pause between two writes during that time.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(stage: &Stage) -> Result<(), RunError> {
    let (cluster, session) = (&stage.cluster, &stage.session);
    let topic = new_topic(PARTITION.topic, &[vec![LEADER, FOLLOWER]], false);
    create_topics(session, &[topic.config("min.insync.replicas", "1")]).await?;
    let mut kept = Keys::from([write(session, PARTITION, "old").await?]);
    stage.wait_for_syncs().await;
    cluster.kill(FOLLOWER).await;
    wait_for_isr(session, 1).await?;
    for key in ["missed-1", "missed-2"] {
        kept.extend([write(session, PARTITION, key).await?]);
    }
    cluster.wait_for_sync(LEADER).await;

    let operation = async {
        stage.enter("return");
        cluster.start(FOLLOWER).await;
        wait_for_isr(session, 2).await?;
        cluster.stop(LEADER);
        Ok(())
    };
    stage.perform(operation).await?;

    let deadline = Instant::now() + OUTAGE;
    let last = batch(BatchOptions::default(), "last", VALUE_BYTES, 0);
    while try_write(session, PARTITION, &last).await.is_err() && Instant::now() < deadline {
        sleep(WRITE_INTERVAL).await;
    }
    cluster.start(LEADER).await;
    require_records(session, Source::Leader(ReadUncommitted), PARTITION, &kept).await?;
    require_records(session, Source::Replica(node_id(FOLLOWER)), PARTITION, &kept).await?;
    stage.require_health().await
}

async fn wait_for_isr(session: &Session, size: usize) -> Result<(), RunError> {
    eventually("stalled", async || {
        session.refresh().await;
        match session.describe(PARTITION) {
            Some(partition) if partition.isr.len() == size => Ok(()),
            other => Err(format!("the ISR does not reach the size {size}: {other:?}").into()),
        }
    })
    .await
}
