//! Writes jobs in all five codecs, and in transactions of which some abort.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::error::ClientError;
use milena_client::producer::{Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use milena_protocol::record::Compression::{self, Gzip, Lz4, Snappy, Zstd};
use milena_seeds::Rng;
use tokio::time::sleep;

use super::record::encode;
use super::recorder::{QueueClient, WRITES};
use crate::history::queue::Job;

const CODECS: [Compression; 5] = [Compression::None, Gzip, Snappy, Lz4, Zstd];
const MAX_BURST: u64 = 16;

/// Runs two writers. No transaction is open when it returns.
pub async fn produce(queue: &QueueClient<'_>, mut random: Rng) {
    let has_transactions = queue.recorder.plan.has_transactions;
    let keep_writing = async |is_transactional: bool, mut random: Rng| {
        while let Err(error) = write(queue, is_transactional, &mut random).await {
            queue.back_off(if is_transactional { "transactions" } else { WRITES }, error).await;
        }
    };
    tokio::join!(keep_writing(false, random.fork()), keep_writing(has_transactions, random.fork()));
}

async fn write(
    queue: &QueueClient<'_>,
    is_transactional: bool,
    random: &mut Rng,
) -> Result<(), ClientError> {
    let plan = &queue.recorder.plan;
    let create = |compression| {
        let options = ProducerOptions {
            compression,
            transactional_id: is_transactional.then(|| plan.topic()),
            delivery_timeout: plan.produce_timeout,
            request_timeout: (plan.produce_timeout / 2).min(Duration::from_secs(10)),
            ..ProducerOptions::default()
        };
        Producer::new(queue.client.clone(), options)
    };
    let producers = if is_transactional {
        let producer = create(CODECS[random.index(CODECS.len())]);
        producer.init_transactions().await?;
        vec![producer]
    } else {
        CODECS.map(create).into()
    };
    while !(queue.is_over)() {
        sleep(Duration::from_micros(random.below(2_000_000 * MAX_BURST / plan.rate))).await;
        let producer = &producers[random.index(producers.len())];
        if is_transactional {
            producer.begin_transaction()?;
        }
        let partition = PartitionIndex(random.below(queue.recorder.partitions() as u64) as i32);
        let now_ms = plan.has_delivery_times.then(|| queue.recorder.now() / 1000);
        let (mut sent, mut written) = (Vec::new(), Vec::new());
        for _ in 0..random.within(1, MAX_BURST) {
            let job = Job::draw(random, now_ms);
            let record = encode(&plan.topic(), &job).partition(partition);
            match producer.send(record).await {
                // The client learns of the new partition, or else at a later attempt.
                Err(ClientError::NoSuchPartition { .. }) => {
                    let _ = Admin::new(queue.client.clone()).describe_topic(&plan.topic()).await;
                    break;
                }
                delivery => sent.push((delivery?, job)),
            }
        }
        for (delivery, job) in sent {
            written.push(((partition.0, delivery.wait().await?.offset.0), job));
        }
        if is_transactional && random.one_in(3) {
            producer.abort_transaction().await?;
            continue;
        } else if is_transactional {
            producer.commit_transaction().await?;
        }
        queue.recorder.count(WRITES, written.len());
        queue.recorder.history.lock().acknowledged.extend(written);
    }
    Ok(())
}
