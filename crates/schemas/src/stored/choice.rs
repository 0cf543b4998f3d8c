//! Chooses the version that an id in a record refers to. Several subjects can have the same schema,
//! and each context numbers its ids independently.

use crate::context;
use crate::payload::SchemaId;

/// A version that has the wanted id.
pub struct Candidate<'a> {
    pub subject: &'a str,
    pub version: i32,
    pub is_deleted: bool,
    pub guid: u128,
}

/// The topic's own subject in any context, then the default context, then the others.
fn rank(one: &Candidate<'_>, own: &str) -> u8 {
    match context::split(one.subject) {
        (_, name) if name == own => 2,
        (context::DEFAULT, _) => 1,
        _ => 0,
    }
}

/// Returns the index of the version for a record whose usual subject is `own`.
pub fn best(own: &str, found: &[Candidate<'_>]) -> Option<usize> {
    let all = found.iter().enumerate();
    Some(all.max_by_key(|(_, it)| (rank(it, own), !it.is_deleted, it.version, it.subject))?.0)
}

/// As [`best`], but fails with a sentence if there is none or contexts disagree about the schema.
pub fn choose(id: SchemaId, own: &str, found: &[Candidate<'_>]) -> Result<usize, String> {
    let absent = || format!("Its schema {id} is not in the topic _schemas.");
    let index = best(own, found).ok_or_else(absent)?;
    let best = &found[index];
    let context = context::split(best.subject).0;
    let rivals = found.iter().filter(|it| rank(it, own) == rank(best, own) && it.guid != best.guid);
    match rivals.map(|one| one.subject).filter(|it| context::split(it).0 != context).min() {
        None => Ok(index),
        Some(other) => Err(format!(
            "Its schema {id} is ambiguous: {} and {other} have different schemas with this id.",
            best.subject
        )),
    }
}
