//! All faults, by name.

use super::contract::Fault;
use crate::error::RunResult;

const FAMILIES: &[&[Fault]] = &[
    super::process::FAULTS,
    super::mirror::FAULTS,
    super::store::FAULTS,
    super::disk::FAULTS,
    super::disk::SCENARIOS,
    super::membership::FAULTS,
    super::mistake::FAULTS,
    super::certificate::FAULTS,
    super::clock::FAULTS,
    super::network::FAULTS,
    super::release::FAULTS,
];

pub fn all() -> impl Iterator<Item = &'static Fault> {
    FAMILIES.iter().copied().flatten()
}

pub fn find(name: &str) -> RunResult<&'static Fault> {
    let found = all().find(|fault| fault.name == name);
    found.ok_or_else(|| format!("there is no fault {name}; see `nemesis list`").into())
}
