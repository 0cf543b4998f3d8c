//! Nodes decide on stale states and append conditionally, while the log is compacted, loses its
//! end, and is restored from a backup.

use std::collections::BTreeMap;

use milena_seeds::{Rng, quick_or_long};
use serde_json::Value;

use super::fixture::{Log, text};
use crate::context;
use crate::registry::{
    Change, Decision, IdEvidence, NewRecord, Registry, Response, SchemaBody, TextMemo, VersionId,
    Work,
};
use crate::schema::SchemaType;
use crate::stored::record::json_bytes;

const SUBJECTS: [&str; 3] = ["a", "b", ":.x:a"];
const STEPS: usize = 150;

/// A mistake of the driver that the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    UnconditionalAppend,
    UnreportedRestore,
    OnlyUsualKeys,
    NoReservations,
}

#[derive(Default)]
struct World {
    bug: Option<Bug>,
    log: Log,
    /// The same records, never compacted.
    history: Log,
    backup: (Log, Log),
    nodes: [Registry; 3],
    evidence: IdEvidence,
    /// Each acknowledged id, by context, with its schema.
    assigned: BTreeMap<(String, u32), String>,
}

impl World {
    fn step(&mut self, rng: &mut Rng) -> Result<(), String> {
        let node = rng.index(self.nodes.len());
        match rng.below(100) {
            0..70 => {
                if rng.chance(800) {
                    self.catch_up(node);
                }
                return self.change(node, &random_change(rng));
            }
            70..75 => self.rewrite_in_old_form(rng),
            75..85 => self.log.compact(self.log.end - rng.below(3) as i64, rng.one_in(2)),
            85..91 => self.nodes[node] = self.log.replayed(),
            91..96 => self.backup = (self.log.clone(), self.history.clone()),
            fault => {
                let end = self.log.end;
                (self.log, self.history) = self.backup.clone();
                if fault < 98 {
                    // Storage skips the offsets of lost records.
                    (self.log.end, self.history.end) = (end, end);
                } else if self.bug != Some(Bug::UnreportedRestore) {
                    self.evidence.restores += 1;
                }
                self.nodes = [(); 3].map(|()| self.log.replayed());
            }
        }
        let (compacted, complete) = (contents(&self.log.replayed()), self.history.replayed());
        match compacted == contents(&complete) && complete.damaged_offsets().count() == 0 {
            true => Ok(()),
            false => Err(format!("{compacted:?} differs from {:?}", contents(&complete))),
        }
    }

    /// As the driver, it starts anew if it has missed records.
    fn catch_up(&mut self, node: usize) {
        let missing = self.nodes[node].missing_offsets();
        self.log.replay_into(&mut self.nodes[node]);
        if self.nodes[node].missing_offsets() > missing {
            self.nodes[node] = self.log.replayed();
        }
    }

    fn change(&mut self, node: usize, change: &Change) -> Result<(), String> {
        let (registry, memo) = (&self.nodes[node], TextMemo::default());
        let decided = registry.decide(change, &self.evidence, 1 << 30, &mut Work::blocking(&memo));
        let Ok(Decision { mut records, response }) = decided else { return Ok(()) };
        if registry.next_offset() != self.log.end && self.bug != Some(Bug::UnconditionalAppend) {
            return Ok(());
        }
        let has_records = !records.is_empty();
        records.retain(|record| match self.bug {
            Some(Bug::OnlyUsualKeys) => record.key.starts_with(br#"{"keytype""#),
            Some(Bug::NoReservations) => !String::from_utf8_lossy(&record.key).contains("highest"),
            _ => true,
        });
        let expected = expected_contents(change, &self.history.replayed(), &response);
        self.log.append(records.clone());
        self.history.append(records);
        if let (Change::Register { subject, schema, .. }, Response::Schema(view)) =
            (change, response)
        {
            let id = (context::split(subject).0.to_owned(), view.id.unwrap());
            if *self.assigned.entry(id.clone()).or_insert(schema.text.clone()) != schema.text {
                return Err(format!("{id:?} was given to two schemas"));
            }
        }
        if contents(&self.log.replayed()) != expected {
            return Err(format!("{change:?} has not left {expected:?}"));
        }
        if has_records { self.check_other_registries() } else { Ok(()) }
    }

    /// They continue after the highest id in a version's record.
    fn check_other_registries(&self) -> Result<(), String> {
        let mut compacted = self.log.clone();
        compacted.compact(compacted.end, true);
        let values = compacted.records.iter().filter_map(|(_, record)| record.value.as_deref());
        let values: Vec<Value> = values.map(|it| serde_json::from_slice(it).unwrap()).collect();
        for (context, highest) in self.log.replayed().highest_ids() {
            let has_id = |value: &Value| {
                value["id"] == highest
                    && context::split(value["subject"].as_str().unwrap()).0 == context
            };
            if !values.iter().any(has_id) {
                return Err(format!("another registry would reuse {highest} of {context}"));
            }
        }
        Ok(())
    }

    fn rewrite_in_old_form(&mut self, rng: &mut Rng) {
        let registry = self.log.replayed();
        let versions: Vec<_> = registry.all_versions().collect();
        let Some(version) = rng.pick(&versions) else { return };
        let (subject, number) = version.key();
        let key = format!(r#"{{"subject":"{subject}","version":{number},"keytype":"SCHEMA"}}"#);
        let record = NewRecord { key: key.into(), value: Some(json_bytes(&version.record())) };
        self.log.append([record.clone()]);
        self.history.append([record]);
    }
}

/// Each subject and version with its id, its schema, and whether it is deleted.
type Contents = BTreeMap<(String, i32), (u32, String, bool)>;

fn contents(registry: &Registry) -> Contents {
    let versions = registry.all_versions().map(|it| {
        ((it.subject.to_string(), it.number), (it.id, it.schema.text.to_string(), it.is_deleted))
    });
    versions.collect()
}

/// Applies an acknowledged change to a plain model.
fn expected_contents(change: &Change, before: &Registry, response: &Response) -> Contents {
    let mut all = contents(before);
    let (subject, numbers, is_permanent) = match (change, response) {
        (Change::Register { subject, schema, .. }, Response::Schema(view)) => {
            let context = context::split(subject).0;
            let twin = all.iter().find(|(key, version)| {
                context::split(&key.0).0 == context && version.1 == schema.text
            });
            let id = twin.map_or(view.id.unwrap(), |(_, version)| version.0);
            let key = (subject.clone(), view.version.unwrap());
            all.entry(key).or_insert((id, schema.text.clone(), false));
            return all;
        }
        (Change::DeleteSubject { subject, is_permanent }, Response::Numbers(numbers)) => {
            (subject, numbers.clone(), *is_permanent)
        }
        (Change::DeleteVersion { subject, is_permanent, .. }, Response::Number(number)) => {
            (subject, vec![*number], *is_permanent)
        }
        _ => return all,
    };
    for key in numbers.into_iter().map(|number| (subject.clone(), number)) {
        match is_permanent {
            true => drop(all.remove(&key)),
            false => drop(all.entry(key).and_modify(|version| version.2 = true)),
        }
    }
    all
}

fn random_change(rng: &mut Rng) -> Change {
    let (subject, is_permanent) = ((*rng.pick(&SUBJECTS).unwrap()).to_owned(), rng.one_in(2));
    match rng.below(10) {
        0..4 => {
            let schema = SchemaBody::new(SchemaType::Avro, text(rng.index(8)));
            Change::Register { subject, schema, normalizes: false }
        }
        4..7 => Change::DeleteSubject { subject, is_permanent },
        7..9 => {
            let version = VersionId::Number(rng.within(1, 3) as i32);
            Change::DeleteVersion { subject, version, is_permanent }
        }
        _ => Change::ReserveIds,
    }
}

fn run(seed: u64, bug: Option<Bug>) -> Result<(), String> {
    let (mut rng, mut world) = (Rng::new(seed), World { bug, ..World::default() });
    (0..STEPS).try_for_each(|_| {
        world.step(&mut rng)?;
        world.nodes.iter().for_each(Registry::check_invariants);
        Ok(())
    })
}

#[test]
fn no_id_is_given_to_two_schemas_and_no_change_is_lost() {
    for seed in 0..quick_or_long(12, 2_000) {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_planted_bugs_are_found() {
    use Bug::*;
    for bug in [UnconditionalAppend, UnreportedRestore, OnlyUsualKeys, NoReservations] {
        assert!((0..100).any(|seed| run(seed, Some(bug)).is_err()), "{bug:?}");
    }
}
