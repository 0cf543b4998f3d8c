//! `nemesis pairs`: many short runs on several small clusters at once, with two faults in every
//! round.
//!
//! A cluster spends most of a round waiting for timeouts, so a few cores serve several of them.
//! Each run is a `nemesis run` process with namespaces of its own. Runs are short because the cost
//! of a restart grows with the logs, and so does the evidence of a violation.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::cluster::process::with_parent_death_signal;

/// The most faults in one run.
const FAULTS_PER_RUN: u64 = 120;

/// The faults that need no further program. Damage, which has the most variants, is listed twice.
pub const FAULTS: &str = "kill,kill-start,stop,pause,partition,oneway,kill-all,stop-all,\
                          damage,damage,kill-all-damage,stop-all-damage,wipe";

/// A light load, and timeouts so short that brief faults outlast them.
const PACING: &str = "--overlap 100 --fault-seconds 0.1..1.5 --rest-seconds 0..0.3 \
                      --seconds 86400 --slowdown 8 --rate 20 --partitions 3 --producers 1 \
                      --members 1 --compacted --json \
                      --set broker.session.timeout.ms=2000 --set broker.heartbeat.interval.ms=300 \
                      --set controller.quorum.election.timeout.ms=300 \
                      --set replica.fetch.backoff.ms=200 --set offsets.topic.num.partitions=1 \
                      --set transaction.state.log.num.partitions=1 \
                      --set milena.log.write.buffer.bytes=33554432";

#[derive(Clone, Debug)]
pub struct PairsPlan {
    /// The least number of faults in all runs together.
    pub faults: u64,
    /// The number of runs at a time.
    pub clusters: u64,
    /// The seed of the first run. The others count up from it, and the odd ones sync each record.
    pub seed: u64,
    /// Where the runs keep their files. Those of a run without a violation are deleted.
    pub directory: PathBuf,
    /// Further arguments of each `nemesis run`.
    pub arguments: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct PairsOutcome {
    pub faults: u64,
    pub acknowledged: u64,
    pub failed_runs: u64,
}

impl PairsOutcome {
    fn plus(self, other: Self) -> Self {
        Self {
            faults: self.faults + other.faults,
            acknowledged: self.acknowledged + other.acknowledged,
            failed_runs: self.failed_runs + other.failed_runs,
        }
    }
}

impl PairsPlan {
    /// Executes all runs, and prints a line for each.
    pub fn run(&self) -> io::Result<PairsOutcome> {
        let (runs, faults) = split(self.faults, self.clusters);
        let next = AtomicU64::new(0);
        let work = || -> io::Result<PairsOutcome> {
            let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            indexes
                .take_while(|index| *index < runs)
                .try_fold(PairsOutcome::default(), |sum, index| {
                    Ok(sum.plus(self.run_one(self.seed.wrapping_add(index), faults)?))
                })
        };
        std::thread::scope(|scope| {
            let workers: Vec<_> = (0..self.clusters).map(|_| scope.spawn(work)).collect();
            workers.into_iter().try_fold(PairsOutcome::default(), |sum, worker| {
                Ok(sum.plus(worker.join().map_err(|_| io::Error::other("a worker panicked"))??))
            })
        })
    }

    fn run_one(&self, seed: u64, faults: u64) -> io::Result<PairsOutcome> {
        let directory = self.directory.join(format!("seed-{seed}"));
        fs::create_dir_all(&self.directory)?;
        fs::create_dir(&directory)?;
        let mut run = Command::new(std::env::current_exe()?);
        run.arg("run").args(PACING.split_whitespace()).arg("--directory").arg(&directory);
        run.args(["--seed", &seed.to_string(), "--rounds", &faults.to_string()]);
        run.args((seed % 2 == 1).then_some("--durable")).args(&self.arguments);
        let log = File::create(directory.join("faults.log"))?;
        let output = with_parent_death_signal(&run)?.stdin(Stdio::null()).stderr(log).output()?;
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let outcome = PairsOutcome {
            faults: report["rounds"].as_array().map_or(0, |rounds| rounds.len() as u64),
            acknowledged: report["verdict"]["acknowledged"].as_u64().unwrap_or(0),
            failed_runs: u64::from(!output.status.success()),
        };
        let PairsOutcome { faults, acknowledged, .. } = outcome;
        let verdict = if output.status.success() {
            fs::remove_dir_all(&directory)?;
            "no violation".to_owned()
        } else {
            fs::write(directory.join("outcome.json"), &output.stdout)?;
            format!("FAILED: see faults.log and outcome.json in {}", directory.display())
        };
        println!("seed {seed}: {faults} faults, {acknowledged} acknowledged, {verdict}");
        Ok(outcome)
    }
}

/// Returns the number of runs and the faults of each, so that all clusters have the same work.
fn split(faults: u64, clusters: u64) -> (u64, u64) {
    let runs = faults.div_ceil(clusters * FAULTS_PER_RUN).max(1) * clusters;
    (runs, faults.div_ceil(runs).next_multiple_of(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runs_have_at_least_the_requested_faults_in_whole_pairs() {
        assert_eq!([split(2_000, 6), split(10, 4)], [(18, 112), (4, 4)]);
    }
}
