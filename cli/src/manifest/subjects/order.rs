//! The order in which to register the versions of a manifest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use milena_schemas::context;

use super::declaration::{DeclaredScopes, DeclaredVersion};
use crate::manifest::problem::Problem;

/// Returns each version with its subject, after the subject's earlier ones and after those that it
/// references. Lower ids come first, so that an interrupted import can be continued.
///
/// # Errors
/// If versions depend on each other.
pub fn registration_order(
    scopes: &DeclaredScopes,
) -> Result<Vec<(&str, &DeclaredVersion)>, Problem> {
    let (mut all, mut numbered, mut unnumbered) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for (subject, scope) in scopes {
        for version in &scope.versions {
            match version.number {
                Some(number) => numbered.insert((subject.as_str(), number), all.len()),
                None => unnumbered.insert(subject.as_str(), all.len()),
            };
            all.push((subject.as_str(), version));
        }
    }
    let (mut waiting, mut dependents) = (vec![0_usize; all.len()], vec![Vec::new(); all.len()]);
    for (index, (subject, version)) in all.iter().enumerate() {
        let previous = index.checked_sub(1).filter(|previous| all[*previous].0 == *subject);
        let referenced = version.schema.references.iter().filter_map(|reference| {
            let target = context::resolve(&reference.subject, subject);
            let exact = numbered.get(&(target.as_str(), reference.version)).copied();
            // Any version without a number could get that one, so wait for the last of them.
            exact.or(unnumbered.get(target.as_str()).copied().filter(|_| target != *subject))
        });
        for needed in referenced.chain(previous) {
            waiting[index] += 1;
            dependents[needed].push(index);
        }
    }
    let rank = |index: usize| Reverse((all[index].1.id.unwrap_or(u32::MAX), index));
    let mut ready: BinaryHeap<_> =
        (0..all.len()).filter(|it| waiting[*it] == 0).map(rank).collect();
    let mut order = Vec::new();
    while let Some(Reverse((_, index))) = ready.pop() {
        order.push(all[index]);
        for &dependent in &dependents[index] {
            waiting[dependent] -= 1;
            if waiting[dependent] == 0 {
                ready.push(rank(dependent));
            }
        }
    }
    match waiting.iter().position(|count| *count > 0) {
        None => Ok(order),
        Some(index) => {
            let message = "its references lead to a cycle; check their versions, and number the \
                           versions that they refer to";
            Err(Problem::at(all[index].1.line, message))
        }
    }
}
