//! A run: the lanes cycle under faults until enough failovers have passed their checks.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Instant;

use milena_seeds::Rng;
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};

use super::faults::{self, FaultLog};
use super::lane::{Lane, Side, Tally};
use super::regions::{Region, healthy_link};
use super::session::Session;
use crate::operator::Failure;

#[derive(Clone, Copy, Debug)]
pub struct MirrorPlan {
    /// Determines the sequence of faults.
    pub seed: u64,
    /// The number of links that switch independently, up to a cluster's limit of 100.
    pub lanes: usize,
    /// The least number of failovers. Promotions do not count.
    pub failovers: u64,
}

/// Carries out a plan with the files of all nodes in a directory, and prints each fault and a
/// summary. Every process that it started has exited when it returns.
///
/// # Errors
/// The first violation, or a step that does not end, or why this machine cannot run the plan.
pub fn run(plan: MirrorPlan, milena: &Path, directory: &Path) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (faults, tally, began) = (Rc::default(), Rc::default(), Instant::now());
    let result = LocalSet::new().block_on(&runtime, async {
        let (mut rng, link) = (Rng::new(plan.seed), watch::Sender::new(healthy_link()));
        let mut regions = [
            Region::start(milena, &directory.join("cluster-0"), &link, &mut rng).await?,
            Region::start(milena, &directory.join("cluster-1"), &link, &mut rng).await?,
        ];
        let fault_rng = rng.fork();
        let lanes = prepare_lanes(plan.lanes, &regions, &mut rng).await?;
        tokio::select! {
            result = cycle_lanes(lanes, plan.failovers, &faults, &tally) => result,
            Err(failure) = faults::inject(&mut regions, &link, &faults, fault_rng) => Err(failure),
        }
    });
    print_summary(&tally.borrow(), &faults, began);
    result
}

async fn prepare_lanes(
    count: usize,
    regions: &[Region; 2],
    rng: &mut Rng,
) -> Result<Vec<Lane>, Failure> {
    for region in regions {
        Session::new(&region.addresses, "").wait_for_brokers().await?;
    }
    let mut tasks = JoinSet::new();
    for index in 0..count {
        let mut sides = regions.each_ref().map(|region| Side {
            session: Session::new(&region.addresses, &format!("lane{index}")),
            directories: region.nodes.iter().map(|node| node.plan.data()).collect(),
        });
        sides.rotate_left(index % 2);
        let lane = Lane::new(sides, rng.fork());
        tasks.spawn_local(async move {
            match lane.prepare().await {
                Ok(()) => Ok(lane),
                Err(failure) => Err(lane.explain(&failure).await),
            }
        });
    }
    tasks.join_all().await.into_iter().collect()
}

async fn cycle_lanes(
    lanes: Vec<Lane>,
    failovers: u64,
    faults: &Rc<FaultLog>,
    tally: &Rc<RefCell<Tally>>,
) -> Result<(), Failure> {
    let mut tasks = JoinSet::new();
    for mut lane in lanes {
        let (faults, tally) = (Rc::clone(faults), Rc::clone(tally));
        tasks.spawn_local(async move {
            while tally.borrow().failovers < failovers {
                if let Err(failure) = lane.cycle(&faults, &tally).await {
                    return Err(lane.explain(&failure).await);
                }
            }
            Ok(())
        });
    }
    while let Some(result) = tasks.join_next().await {
        result??;
    }
    Ok(())
}

fn print_summary(tally: &Tally, faults: &FaultLog, began: Instant) {
    let Tally { failovers, promotions, hit_cycles, hit_switches, .. } = tally;
    let Tally { acknowledged_records, aborted_transactions, quarantined_batches, .. } = tally;
    let (seconds, faults) = (began.elapsed().as_secs(), faults.counts.borrow());
    println!(
        "{failovers} failovers and {promotions} promotions in {seconds} s, each with a reversal\n\
         faults: {faults:?}; they hit {hit_cycles} cycles and {hit_switches} switches\n\
         {acknowledged_records} records acknowledged, {aborted_transactions} open transactions \
         aborted by partition, {quarantined_batches} dropped batches found in quarantine"
    );
}
