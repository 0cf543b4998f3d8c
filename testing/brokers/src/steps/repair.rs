//! Every replica of a sealed segment is damaged in another batch, so each needs the others while it
//! replaces its own file. Afterwards, every replica has every record.

use milena_protocol::record::builder::BatchOptions;
use milena_protocol::record::run::Batches;
use milena_storage::Disk;
use milena_storage::disk::OpenMode;

use super::requests::{
    Keys, VALUE_BYTES, batch, create_topics, eventually, new_topic, require_records, try_write,
    write,
};
use super::stage::Stage;
use super::volume::Volume;
use crate::enumeration::{Partition, RunError, Source, node_id};

const PARTITION: Partition = Partition { topic: "a", index: 0 };
/// The day of each record's timestamp. A new day rolls the segment.
const DAYS: [i64; 5] = [0, 0, 0, 0, 1];
/// A node trusts the batches that it has appended in the last two seconds.
const TRUSTED_SYNCS: usize = 3;

pub(super) async fn run(stage: &Stage) -> Result<(), RunError> {
    let (session, nodes) = (&stage.session, 0..stage.scenario.replicas);
    let topic = new_topic(PARTITION.topic, &[nodes.clone().collect()], false)
        .config("segment.ms", "80000000")
        .config("message.timestamp.after.max.ms", "999999999");
    create_topics(session, &[topic]).await?;
    let mut kept = Keys::new();
    for (number, day) in DAYS.into_iter().enumerate() {
        let batch = batch(BatchOptions::default(), &number.to_string(), VALUE_BYTES, day);
        let offset = eventually("setup", async || try_write(session, PARTITION, &batch).await);
        kept.insert(offset.await?, number.to_string());
    }
    for _ in 0..TRUSTED_SYNCS {
        stage.cluster.wait_for_sync(0).await;
    }
    nodes.clone().try_for_each(|node| damage(stage.cluster.volume(node), node))?;

    // A read finds the damage.
    let read = async |node, kept: &Keys| {
        require_records(session, Source::Replica(node_id(node)), PARTITION, kept).await
    };
    let operation = async {
        for node in nodes.clone() {
            stage.enter(format!("repair-{}", node + 1));
            read(node, &kept).await?;
        }
        Ok(())
    };
    stage.perform(operation).await?;

    let (offset, _) = write(session, PARTITION, "last").await?;
    if kept.contains_key(&offset) {
        return Err(format!("lost: offset {offset} is used again").into());
    }
    for node in nodes {
        read(node, &kept).await?;
    }
    stage.require_health().await
}

/// Changes a byte in the middle of a batch of the first segment, on the medium too.
fn damage(volume: &Volume, batch_index: usize) -> Result<(), RunError> {
    let path = volume.root.join(format!("{PARTITION}/{:020}.log", 0));
    let bytes = std::fs::read(&path)?;
    let start: usize = Batches::new(&bytes).take(batch_index).map(|it| it.total_bytes()).sum();
    let file = volume.disk.open(&path, OpenMode::Write)?;
    volume.disk.write_at(&file, b"!", (start + VALUE_BYTES / 2) as u64)?;
    Ok(volume.disk.sync_data(&file)?)
}
