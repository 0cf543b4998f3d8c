//! Planted bugs that random runs reach too rarely, and a script finds.

use crate::simulation::{self, Report, quietly};

/// Returns whether a script finds a planted bug, and prints the result. A seed varies what the
/// script leaves open. Runs in which the script does not reach its scenario ("no figure") prove
/// nothing.
pub fn finds(
    simulation: &str,
    bug: &str,
    script: impl Fn(u64) -> Result<(), String> + Sync,
) -> bool {
    simulation::finds(simulation, bug, |seed, _| {
        let violation = quietly(|| script(seed)).err();
        (Report::default(), violation.filter(|text| !text.contains("no figure")))
    })
}
