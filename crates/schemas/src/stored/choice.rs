//! Chooses the version that an id in a record refers to. Several subjects can have the same schema,
//! and each context numbers its ids independently.

use crate::context::{self, Contexts, DISAGREEMENT};
use crate::payload::SchemaId;

/// A version that has the wanted id.
pub struct Candidate<'a> {
    pub subject: &'a str,
    pub version: i32,
    pub is_deleted: bool,
    pub guid: u128,
}

/// The topic's own subject in any context, then the default context, then the others. `None` is
/// outside of `contexts`.
fn rank(subject: &str, own: &str, contexts: &Contexts) -> Option<u8> {
    match (context::split(subject), contexts) {
        ((context, _), Contexts::Only(only)) if context != only => None,
        ((_, name), _) if name == own => Some(2),
        ((context::DEFAULT, _), Contexts::DefaultFirst) => Some(1),
        _ => Some(0),
    }
}

/// Returns the index of the version for a record whose usual subject is `own`.
pub fn best(own: &str, contexts: &Contexts, found: &[Candidate<'_>]) -> Option<usize> {
    let ranked = found.iter().enumerate().filter_map(|(index, it)| {
        Some((rank(it.subject, own, contexts)?, !it.is_deleted, it.version, it.subject, index))
    });
    ranked.max().map(|(.., index)| index)
}

/// As [`best`], but fails with a sentence if there is none or contexts disagree about the schema.
pub fn choose(
    id: SchemaId,
    own: &str,
    contexts: &Contexts,
    found: &[Candidate<'_>],
) -> Result<usize, String> {
    let index =
        best(own, contexts, found).ok_or_else(|| absence(id, contexts, "topic _schemas"))?;
    let best = &found[index];
    let context = context::split(best.subject).0;
    let rank = |one: &Candidate<'_>| rank(one.subject, own, contexts);
    let rivals = found.iter().filter(|it| rank(it) == rank(best) && it.guid != best.guid);
    match rivals.map(|one| one.subject).filter(|it| context::split(it).0 != context).min() {
        None => Ok(index),
        Some(other) => Err(format!(
            "Its schema {id} is ambiguous: {} and {other} {DISAGREEMENT}",
            best.subject
        )),
    }
}

/// Returns the sentence for an id that `source` does not have.
pub fn absence(id: SchemaId, contexts: &Contexts, source: &str) -> String {
    match contexts {
        Contexts::Only(name) => format!("Its schema {id} is not in the context {name:?}."),
        _ => format!("Its schema {id} is not in the {source}."),
    }
}
