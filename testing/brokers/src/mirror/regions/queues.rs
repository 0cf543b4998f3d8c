//! A queue moves to the other cluster while its first record waits. It must keep its order and its
//! delivery times, and neither the workers nor the target topic may get finished records again.
//! A second queue moves with it, with a partition that was added while its workers were away.

use std::time::Duration;

use milena_client::share::Acknowledgement;
use milena_nemesis::queue_clients::RelocatedQueue;

use super::model::QUEUES;
use super::pair::Pair;
use super::region::{Outcome, retry};
use crate::progress::REST;
use crate::queues::{Queue, check_not_early, wall_ms};

/// Long enough for the switch.
const DELAY: Duration = Duration::from_secs(50);
/// The first record has a delivery time, and blocks the third.
const KEYS: [&str; 5] = ["late", "a", "late", "a", "a"];

impl Pair {
    pub(super) async fn move_queue(&mut self) -> Outcome {
        self.await_calm().await;
        self.settle().await?;
        let name = format!("{QUEUES}{}", self.next_number());
        let target = format!("{name}-due");
        let clock = || turmoil::since_epoch().unwrap_or_default();
        let mut grown = RelocatedQueue::new(&format!("{name}-grown"), clock, self.rng.fork());
        Box::pin(grown.begin(self.home.admin.client(), &[])).await?;
        let mut queue = Queue { client: self.home.admin.client().clone(), name };
        queue.create(Some(&target)).await?;
        let mut due_at = Some(wall_ms() + DELAY.as_millis() as u64);
        for key in KEYS {
            queue.write(key, due_at.take()).await?;
        }
        // The link finds the topics.
        self.linger().await?;
        work(&queue, &[1, 3, 4]).await?;
        if self.rng.one_in(2) {
            self.switch_as_planned().await?;
        } else {
            self.linger().await?;
            self.switch_at_once().await?;
        }
        queue.client = self.home.admin.client().clone();
        work(&queue, &[0, 2]).await?;
        Box::pin(grown.finish(&queue.client)).await?;
        retry("queues: copying each record once", async || {
            let copies = queue.read_all(&target).await?;
            if copies.len() == KEYS.len() { Ok(()) } else { Err(format!("{copies:?}").into()) }
        })
        .await
    }
}

/// A worker must get these records, one at a time. It accepts them, and closes.
async fn work(queue: &Queue, offsets: &[i64]) -> Outcome {
    let mut member = queue.join(REST * 2);
    for &offset in offsets {
        let records = member.poll(DELAY).await?;
        let found: Vec<i64> = records.iter().map(|record| record.offset.0).collect();
        if found != [offset] {
            return Err(format!("queues: a worker gets {found:?} instead of {offset}").into());
        }
        check_not_early(&records[0])?;
        member.acknowledge(&records[0], Acknowledgement::Accept);
    }
    Ok(member.close().await?)
}
