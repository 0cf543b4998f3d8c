//! Finds the cases of each scenario, and runs them on as few clusters as possible.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use milena_protocol::record::run::Batches;

use super::case::{ALL_FILES, Case, LogKind, Owner, Scenario, Selection, Stop, VICTIM};
use super::cluster::{Cluster, RunError};
use super::damage::{Damage, DamagedFile};
use super::expectation::Expectation;
use super::files::FileCopies;
use super::journal::{BackgroundJournal, Mismatch};
use super::records::value_at;
use super::requests::Partition;
use super::script::{ScriptedLog, Written, write_logs};
use super::verify::{METADATA_LOG, report_of_lost_topics, verify};
use crate::panics;

/// The most cases that share a cluster. Some of a broker's work grows faster than its partitions.
const CASES_PER_CLUSTER: usize = 120;
/// The number of the producer's last batches that are sent again.
const RETRIES: usize = 2;

/// Cases of logs' own files that may share a cluster.
type CaseGroup = Vec<(LogKind, Case)>;

/// The numbers of cases.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    cases: usize,
    /// Those that need an operator, and say so.
    reported: usize,
    failed: usize,
}

impl Tally {
    pub fn has_passed(&self) -> bool {
        self.cases > 0 && self.failed == 0
    }

    fn add(&mut self, case: &dyn fmt::Display, outcome: &Outcome) {
        self.cases += 1;
        match outcome {
            Outcome::Passed => {}
            Outcome::Reported(error) => {
                self.reported += 1;
                println!("needs an operator: {case}: {error}");
            }
            Outcome::Failed(why) => {
                self.failed += 1;
                println!("FAILED {case}: {}", why.replace('\n', " "));
            }
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cases, reported, failed } = self;
        write!(f, "{cases} cases, {reported} need an operator, {failed} failed")
    }
}

#[derive(Clone, Debug)]
enum Outcome {
    Passed,
    /// The node has lost its identity or its topics. It reports this, and keeps its records.
    Reported(String),
    Failed(String),
}

/// Runs the selected cases in an empty directory, and prints those that fail.
pub fn run(selection: &Selection, directory: &Path) -> io::Result<Tally> {
    let mut tally = Tally::default();
    for scenario in Scenario::all().filter(|scenario| selection.matches(&scenario.to_string())) {
        let size = (scenario, LogKind::COUNT);
        let first = |cluster| run_first_cluster(cluster, scenario, selection.clone(), tally);
        let groups = match Cluster::simulate(directory, size, first)? {
            Ok((counted, groups)) => {
                tally = counted;
                groups
            }
            Err(error) => {
                tally.add(&scenario, &Outcome::Failed(error.to_string()));
                continue;
            }
        };
        for cases in groups {
            let clusters = cases.len().div_ceil(CASES_PER_CLUSTER);
            for cases in cases.chunks(cases.len().div_ceil(clusters.max(1)).max(1)) {
                let shared = |cluster| run_shared_cluster(cluster, scenario, cases.to_vec());
                let outcomes = Cluster::simulate(directory, (scenario, cases.len()), shared)?
                    .unwrap_or_else(|error| {
                        vec![Outcome::Failed(format!("its cluster fails: {error}")); cases.len()]
                    });
                cases
                    .iter()
                    .zip(outcomes)
                    .for_each(|((_, case), outcome)| tally.add(case, &outcome));
            }
        }
    }
    Ok(tally)
}

/// Writes one log of each kind, and runs the cases of the files that all logs share. Returns the
/// cases of the logs' own files.
async fn run_first_cluster(
    cluster: Cluster,
    scenario: Scenario,
    selection: Selection,
    mut tally: Tally,
) -> Result<(Tally, Vec<CaseGroup>), RunError> {
    let logs = scenario.log_kinds().into_iter().enumerate().map(|(index, kind)| ScriptedLog {
        partition: Partition { topic: kind.topic(), index: 0 },
        kind,
        leader: (index + index / 2) % 2 % scenario.nodes,
    });
    let logs: Vec<ScriptedLog> = logs.collect();
    let watched = [cluster.roots[VICTIM].clone()];
    let stopped = StoppedCluster::after_script(cluster, scenario, &logs, &watched).await?;
    let files = FileCopies::of(&stopped.cluster.roots)?;
    let cases_of = |owner, directory: &str| {
        let mut cases = stopped.cases(&files, owner, directory);
        cases.retain(|case| selection.includes(&case.to_string()));
        cases
    };
    let mut groups = BTreeMap::<_, CaseGroup>::new();
    // Flushed logs do not use a background journal.
    for log in logs.iter().filter(|log| !(scenario.is_journaled && log.kind.is_flushed())) {
        let directory = log.partition.to_string();
        for case in cases_of(Owner::Log(log.kind), &directory) {
            // All nodes may lose power only if all their logs are flushed. One mismatch has a
            // journal replayed for all logs, which the others must do without.
            let mismatch = stopped.mismatches(&case, &directory)?.into_iter().max();
            groups.entry((!log.kind.is_flushed(), mismatch)).or_default().push((log.kind, case));
        }
    }
    for (owner, directory) in [(Owner::DataDirectory, ""), (Owner::MetadataLog, METADATA_LOG)] {
        for case in cases_of(owner, directory) {
            files.restore()?;
            panics::watch();
            let outcome = stopped.run_alone(&case, directory, &logs).await;
            tally.add(&case, &outcome.unwrap_or_else(|error| Outcome::Failed(error.to_string())));
            stopped.cluster.stop(Stop::Kill, false).await?;
        }
    }
    Ok((tally, groups.into_values().collect()))
}

/// Gives each case a partition.
async fn run_shared_cluster(
    cluster: Cluster,
    scenario: Scenario,
    cases: CaseGroup,
) -> Result<Vec<Outcome>, RunError> {
    let (mut logs, mut watched) = (Vec::<ScriptedLog>::new(), Vec::new());
    for (kind, case) in &cases {
        let index = logs.iter().filter(|log| log.kind == *kind).count() as i32;
        let partition = Partition { topic: kind.topic(), index };
        // The damaged replica is the last leader, or the next one in line.
        let leader = (case.seed() >> 8) as usize % scenario.nodes.min(2);
        logs.push(ScriptedLog { partition, kind: *kind, leader });
        if case.damage == Damage::OlderVersion {
            watched.push(cluster.roots[VICTIM].join(partition.to_string()).join(&case.file));
        }
    }
    let stopped = StoppedCluster::after_script(cluster, scenario, &logs, &watched).await?;
    let (mut expectations, mut may_need_replay) = (Vec::new(), vec![false; scenario.nodes]);
    for (log, (_, case)) in logs.iter().zip(&cases) {
        let before = stopped.stored_batches(log.partition)?;
        let directory = log.partition.to_string();
        for (node, mismatch) in stopped.mismatches(case, &directory)?.into_iter().enumerate() {
            may_need_replay[node] |= mismatch != Mismatch::None;
        }
        stopped.damage(case, &directory)?;
        expectations.push(stopped.expect(log, &before, false)?);
    }
    if scenario.is_journaled {
        stopped.cluster.start_with_replay(may_need_replay).await?;
    } else {
        stopped.cluster.start().await?;
    }
    let mut failures = stopped.verify(expectations).await?;
    let outcome = |log: &ScriptedLog| failures.remove(&log.partition);
    Ok(logs.iter().map(outcome).map(|it| it.map_or(Outcome::Passed, Outcome::Failed)).collect())
}

/// By base offset.
type StoredBatches = BTreeMap<i64, StoredBatch>;

struct StoredBatch {
    end_offset: i64,
    path: PathBuf,
    position: usize,
    bytes: Vec<u8>,
}

struct StoppedCluster {
    cluster: Cluster,
    scenario: Scenario,
    written: Written,
    /// Of each node, before any damage. They are empty unless the scenario is journaled.
    journals: Vec<BackgroundJournal>,
}

impl StoppedCluster {
    async fn after_script(
        cluster: Cluster,
        scenario: Scenario,
        logs: &[ScriptedLog],
        watched: &[PathBuf],
    ) -> Result<Self, RunError> {
        let written = write_logs(&cluster, logs, watched).await?;
        cluster.stop(scenario.stop, logs.iter().all(|log| log.kind.is_flushed())).await?;
        if scenario.stop != Stop::PowerCut {
            cluster.mount(scenario.mount)?;
        }
        let journals = cluster.roots.iter().map(|root| BackgroundJournal::read(root));
        let journals = journals.map(Option::unwrap_or_default).collect();
        let stopped = Self { cluster, scenario, written, journals };
        if scenario.is_journaled {
            stopped.check_journal_use(logs)?;
            return Ok(stopped);
        }
        for log in logs {
            // A kill leaves the page cache, which flushed logs write to.
            let is_elsewhere = scenario.stop == Stop::PowerCut
                || scenario.stop == Stop::Kill && !log.kind.is_flushed();
            let last = stopped.stored_batches(log.partition)?.pop_last();
            let end = last.map_or(0, |(_, batch)| batch.end_offset);
            if is_elsewhere && end != stopped.written.synced_end {
                return Err(format!(
                    "{} does not use fast writes: it ends at {end}",
                    log.partition
                )
                .into());
            }
        }
        Ok(stopped)
    }

    /// Fails unless the journal has records that the synced segments lack. Every round of the sweep
    /// syncs some logs, so a few may have none.
    fn check_journal_use(&self, logs: &[ScriptedLog]) -> Result<(), RunError> {
        let points = std::fs::read_to_string(self.root().join("recovery-point-offset-checkpoint"))?;
        let (end, mut count, mut others) = (self.written.synced_end, 0, Vec::new());
        for ScriptedLog { partition, .. } in logs.iter().filter(|log| !log.kind.is_flushed()) {
            let synced = if self.scenario.stop == Stop::PowerCut {
                self.stored_batches(*partition)?.pop_last().map(|(_, batch)| batch.end_offset)
            } else {
                // A kill leaves the page cache, so the segments do not show what is synced.
                let name = format!("{} {} ", partition.topic, partition.index);
                points.lines().find_map(|line| line.strip_prefix(&name)?.parse::<i64>().ok())
            };
            let directory = self.root().join(partition.to_string());
            let has_last =
                self.journals[VICTIM].has_value(&directory, &value_at(*partition, end - 1));
            if !has_last || synced.is_none_or(|synced| synced >= end) {
                others.push(format!("{partition} is synced up to {synced:?} of {end}"));
            }
            count += 1;
        }
        if others.len() > count / 4 {
            return Err(format!("too few logs rely on the journal: {}", others.join(", ")).into());
        }
        Ok(())
    }

    fn root(&self) -> &Path {
        &self.cluster.roots[VICTIM]
    }

    fn older_version(&self, path: &Path, bytes: &[u8]) -> Option<&[u8]> {
        let mut copies = self.written.older.iter().rev().filter_map(|copies| copies.bytes(path));
        copies.find(|older| *older != bytes)
    }

    /// Returns the cases of the files in a directory.
    fn cases(&self, files: &FileCopies, owner: Owner, directory: &str) -> Vec<Case> {
        let (scenario, directory) = (self.scenario, self.root().join(directory));
        let case = |file: &str, damage| Case { scenario, owner, file: file.to_owned(), damage };
        let whole = if owner == Owner::DataDirectory { Damage::None } else { Damage::Deleted };
        let mut cases = vec![case(ALL_FILES, whole)];
        for (name, bytes) in files.files_in(&directory) {
            let older = self.older_version(&directory.join(name), bytes);
            let kinds =
                Damage::all_for(&DamagedFile { bytes, older, node: VICTIM }, scenario.nodes);
            cases.extend(kinds.into_iter().map(|damage| case(name, damage)));
        }
        // The quorum needs a majority of intact logs.
        let is_tolerated = |case: &Case| !matches!(case.damage, Damage::FlippedOnEveryReplica(_));
        cases.retain(|case| owner != Owner::MetadataLog || is_tolerated(case));
        cases
    }

    fn damage(&self, case: &Case, directory: &str) -> io::Result<()> {
        if case.file == ALL_FILES {
            let is_deleted = case.damage == Damage::Deleted;
            return if is_deleted {
                std::fs::remove_dir_all(self.root().join(directory))
            } else {
                Ok(())
            };
        }
        for node in case.damaged_nodes() {
            let path = self.cluster.roots[node].join(directory).join(&case.file);
            match self.damaged_content(case, node, &path)? {
                Some(damaged) => std::fs::write(&path, damaged)?,
                None => std::fs::remove_file(&path)?,
            }
        }
        Ok(())
    }

    /// Returns what a case leaves of a file, or `None` if it deletes it.
    fn damaged_content(
        &self,
        case: &Case,
        node: usize,
        path: &Path,
    ) -> io::Result<Option<Vec<u8>>> {
        let bytes = std::fs::read(path).map_err(|it| io::Error::other(format!("{case}: {it}")))?;
        let file = DamagedFile { bytes: &bytes, older: self.older_version(path, &bytes), node };
        Ok(case.damage.apply(&file, case.seed()))
    }

    /// Whether a node's next start keeps its background journal instead of replaying it.
    fn keeps_journal(&self, node: usize) -> bool {
        self.scenario.is_journaled && (self.scenario.stop == Stop::Kill || node != VICTIM)
    }

    /// Returns for each node how a case will make a segment differ from the journal that it keeps.
    fn mismatches(&self, case: &Case, directory: &str) -> io::Result<Vec<Mismatch>> {
        let mut mismatches = vec![Mismatch::None; self.scenario.nodes];
        let is_compared = |node: &usize| self.keeps_journal(*node) && case.file.ends_with(".log");
        for node in case.damaged_nodes().filter(is_compared) {
            let path = self.cluster.roots[node].join(directory).join(&case.file);
            let content = self.damaged_content(case, node, &path)?;
            mismatches[node] = self.journals[node].compare(&path, content.as_deref());
        }
        Ok(mismatches)
    }

    /// Reads a segment, with the bytes that the background journal must restore.
    fn restored_segment(&self, path: &Path) -> Vec<u8> {
        let (journal, Ok(mut bytes)) = (&self.journals[VICTIM], std::fs::read(path)) else {
            return Vec::new();
        };
        if !self.keeps_journal(VICTIM)
            || journal.compare(path, Some(&bytes)) == Mismatch::MissingBytes
        {
            journal.replay(path, &mut bytes);
        }
        bytes
    }

    /// Returns the batches in the segments of the node that is damaged.
    fn stored_batches(&self, partition: Partition) -> io::Result<StoredBatches> {
        let mut stored = StoredBatches::new();
        // A log whose topic is unknown is renamed.
        let is_own = |name: &str| name.split('.').next() == Some(&partition.to_string());
        let mut directories = std::fs::read_dir(self.root())?.flatten();
        let found = directories.find(|entry| is_own(&entry.file_name().to_string_lossy()));
        for entry in std::fs::read_dir(found.ok_or(io::ErrorKind::NotFound)?.path())? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "log") {
                let mut position = 0;
                for batch in Batches::new(&std::fs::read(&path)?) {
                    let (end_offset, bytes) = (batch.next_offset().0, batch.bytes().to_vec());
                    let found = StoredBatch { end_offset, path: path.clone(), position, bytes };
                    stored.insert(batch.base_offset().0, found);
                    position += batch.total_bytes();
                }
            }
        }
        Ok(stored)
    }

    /// Derives what a partition must return from its batches before the damage, and its files now.
    fn expect(
        &self,
        log: &ScriptedLog,
        before: &StoredBatches,
        has_lost_fast_writes: bool,
    ) -> io::Result<Expectation> {
        let is_alone = self.scenario.nodes == 1;
        // Such records are not promised to survive.
        let is_tail_lost =
            is_alone && self.scenario.stop == Stop::PowerCut && !log.kind.is_flushed();
        let end = if is_tail_lost { self.written.synced_end } else { i64::MAX };
        let records = self.written.records[&log.partition].iter().filter(|it| it.offset < end);
        let records: BTreeMap<_, _> = records.map(|it| (it.offset, it.clone())).collect();
        let mut destroyed = BTreeSet::new();
        let mut files = BTreeMap::new();
        for (base_offset, batch) in before.iter().filter(|_| is_alone) {
            let read = || self.restored_segment(&batch.path);
            let file: &Vec<u8> = files.entry(&batch.path).or_insert_with(read);
            if !file.get(batch.position..).is_some_and(|rest| rest.starts_with(&batch.bytes)) {
                destroyed.extend(records.range(*base_offset..batch.end_offset).map(|it| *it.0));
            }
        }
        // The durable marks show what a background journal has lost, if a header shows its kind.
        let is_loss_known = || {
            self.scenario.is_journaled
                && (self.keeps_journal(VICTIM) || BackgroundJournal::read(self.root()).is_some())
        };
        let is_in_doubt = has_lost_fast_writes && !is_loss_known();
        if has_lost_fast_writes {
            let stored_end = before.last_key_value().map_or(0, |(_, batch)| batch.end_offset);
            destroyed.extend(records.range(stored_end..).map(|(offset, _)| *offset));
        }
        let sent = self.written.idempotent.iter().filter(|batch| batch.base_offset < end);
        let mut retries: Vec<_> = sent.rev().take(RETRIES).copied().collect();
        retries.reverse();
        let (partition, appended, is_decided) = (log.partition, None, false);
        Ok(Expectation {
            partition,
            records,
            superseded: self.written.first_records[&partition].clone(),
            destroyed,
            is_in_doubt,
            retries,
            appended,
            is_decided,
        })
    }

    async fn verify(
        &self,
        expectations: Vec<Expectation>,
    ) -> Result<BTreeMap<Partition, String>, RunError> {
        let has_exited = || match (panics::first(), self.cluster.exit()) {
            (Some(panic), _) => Err(panic),
            (_, Some((node, error))) => Err(format!("node {} exits: {error}", node + 1)),
            (None, None) => Ok(()),
        };
        has_exited()?;
        let failures = verify(self.scenario.nodes, expectations, self.written.undecided).await;
        has_exited()?;
        failures
    }

    /// Runs a case of a file that all logs depend on.
    async fn run_alone(
        &self,
        case: &Case,
        directory: &str,
        logs: &[ScriptedLog],
    ) -> Result<Outcome, RunError> {
        self.damage(case, directory)?;
        let holds_records = if self.scenario.is_journaled {
            BackgroundJournal::read(self.root()).as_ref() != Some(&self.journals[VICTIM])
        } else {
            ["write-buffer", "sync-journal"].iter().any(|it| case.file.starts_with(it))
        };
        let is_every_copy = self.scenario.nodes == 1;
        let (mut before, mut expectations) = (Vec::new(), Vec::new());
        for log in logs {
            let stored = self.stored_batches(log.partition)?;
            expectations.push(self.expect(log, &stored, holds_records && is_every_copy)?);
            before.push(stored);
        }
        self.cluster.start().await?;
        let has_only_metadata = case.owner == Owner::MetadataLog && self.scenario.nodes == 1;
        let may_exit = has_only_metadata || case.file == "meta.properties";
        let is_named = |error: &String| {
            ["meta.properties", "metadata log"].iter().any(|it| error.contains(it))
        };
        let report = match self.cluster.exit() {
            Some((VICTIM, error)) if may_exit && is_named(&error) => Some(error),
            None if has_only_metadata => {
                report_of_lost_topics(logs.iter().map(|log| log.partition)).await?
            }
            _ => None,
        };
        if let Some(report) = report {
            for (log, before) in logs.iter().zip(before) {
                let after = self.stored_batches(log.partition)?;
                let is_kept = |(offset, batch): (&i64, &StoredBatch)| {
                    after.get(offset).is_some_and(|it| it.bytes == batch.bytes)
                };
                if !before.iter().all(is_kept) {
                    return Err(format!("has changed {} after: {report}", log.partition).into());
                }
            }
            return Ok(Outcome::Reported(report));
        }
        // Health may report the last metadata records as lost.
        let has_lost_metadata = has_only_metadata && case.file.ends_with(".log");
        // Without the witness, nothing shows that a power cut is what has torn the write buffer.
        let hides_power_cut = is_every_copy
            && !self.scenario.is_journaled
            && self.scenario.stop == Stop::PowerCut
            && case.file == "loss-witness";
        if has_lost_metadata || hides_power_cut {
            expectations.iter_mut().for_each(|expected| expected.is_in_doubt = true);
        }
        let failure = self.verify(expectations).await?.pop_first();
        Ok(failure.map_or(Outcome::Passed, |(log, why)| Outcome::Failed(format!("{log}: {why}"))))
    }
}
