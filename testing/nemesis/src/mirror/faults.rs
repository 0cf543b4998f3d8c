//! Injects one fault after the other, whatever the lanes are doing.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use tokio::sync::watch;
use tokio::time::sleep;

use super::regions::{NODES, Region, healthy_link};
use super::session::Session;
use crate::network::link::LinkQuality;
use crate::operator::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// SIGKILL for one node.
    Kill,
    /// SIGKILL for all nodes of a cluster.
    KillAll,
    /// SIGSTOP for one node.
    Pause,
    /// Nothing passes between the clusters.
    Cut,
}

const WEIGHTED: [Fault; 12] = {
    use Fault::{Cut, Kill, KillAll, Pause};
    [Kill, Kill, Kill, Kill, Kill, KillAll, Pause, Pause, Pause, Cut, Cut, Cut]
};

/// The faults so far.
#[derive(Debug, Default)]
pub(super) struct FaultLog {
    pub(super) counts: RefCell<BTreeMap<Fault, u64>>,
    /// Rises when a fault begins and when it ends.
    changes: Cell<u64>,
}

impl FaultLog {
    pub(super) fn mark(&self) -> u64 {
        self.changes.get()
    }

    /// Whether a fault was in effect at any time since [`Self::mark`] returned this.
    pub(super) fn has_hit_since(&self, mark: u64) -> bool {
        mark % 2 == 1 || self.mark() != mark
    }
}

/// Returns only if a node exits by itself, or does not come back.
pub(super) async fn inject(
    regions: &mut [Region; 2],
    link: &watch::Sender<LinkQuality>,
    log: &FaultLog,
    mut rng: Rng,
) -> Result<Infallible, Failure> {
    let began = Instant::now();
    loop {
        sleep(Duration::from_millis(rng.within(1_000, 4_000))).await;
        for node in regions.iter_mut().flat_map(|region| &mut region.nodes) {
            node.running()?;
        }
        let fault = WEIGHTED[rng.index(WEIGHTED.len())];
        let (side, index) = (rng.index(2), rng.index(NODES));
        // Only a long fault outlasts the timeouts, and short ones leave time for more cycles.
        let longest_ms = if rng.one_in(4) { 4_000 } else { 1_200 };
        let duration = Duration::from_millis(rng.within(100, longest_ms));
        let (at, id) = (began.elapsed().as_millis(), index + 1);
        println!("{at:>7} {fault:?} for {duration:?}: cluster {side}, node {id}");
        *log.counts.borrow_mut().entry(fault).or_default() += 1;
        log.changes.set(log.mark() + 1);
        let region = &mut regions[side];
        match fault {
            Fault::Kill | Fault::KillAll => {
                let hit = if fault == Fault::Kill { index..index + 1 } else { 0..NODES };
                let nodes = &mut region.nodes[hit];
                nodes.iter_mut().for_each(|node| node.process = None);
                sleep(duration).await;
                nodes.iter_mut().try_for_each(|node| node.start())?;
            }
            Fault::Pause => {
                region.nodes[index].running()?.pause()?;
                sleep(duration).await;
                region.nodes[index].running()?.resume()?;
            }
            Fault::Cut => {
                link.send_replace(LinkQuality::cut());
                sleep(duration).await;
                link.send_replace(healthy_link());
            }
        }
        log.changes.set(log.mark() + 1);
        Session::new(&region.addresses, "").wait_for_brokers().await?;
    }
}
