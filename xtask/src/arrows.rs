//! Checks the crates and arrows of ARCHITECTURE.md against Cargo's manifests.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

/// The folders of the product's crates outside of [`CRATE_GROUPS`].
pub const TOP_LEVEL_CRATES: [&str; 6] = ["broker", "cli", "client", "http", "protocol", "storage"];
/// The folders that hold several crates.
pub const CRATE_GROUPS: [&str; 2] = ["crates", "foundation"];

/// Pairs of a crate and one that it depends on.
type Edges<'a> = BTreeSet<(&'a str, &'a str)>;

/// Returns a line for each crate without a row, each arrow that is no dependency, and each
/// dependency that no arrows lead to.
pub fn violations(root: &Path) -> io::Result<Vec<String>> {
    let mut folders = Vec::from(TOP_LEVEL_CRATES.map(|name| root.join(name)));
    for group in CRATE_GROUPS {
        for entry in fs::read_dir(root.join(group))? {
            folders.push(entry?.path());
        }
    }
    let mut manifests = Vec::new();
    for folder in &folders {
        let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        manifests.push((name, fs::read_to_string(folder.join("Cargo.toml"))?));
    }
    Ok(compare(&fs::read_to_string(root.join("ARCHITECTURE.md"))?, &manifests))
}

fn compare(page: &str, manifests: &[(&str, String)]) -> Vec<String> {
    let (arrows, mut dependencies, mut faults) = (arrows(page), Edges::new(), Vec::new());
    let table = page.split("──►").next().unwrap_or_default();
    for (name, manifest) in manifests {
        if !table.contains(&format!("| `{name}` |")) {
            faults.push(format!("ARCHITECTURE.md: {name} needs a row with its invariant"));
        }
        let lines = manifest.lines().take_while(|line| *line != "[dev-dependencies]");
        let names = lines.filter_map(|line| line.strip_prefix("milena-")?.split(['.', ' ']).next());
        dependencies.extend(names.map(|other| (*name, other)));
    }
    for (from, to) in arrows.difference(&dependencies) {
        faults.push(format!("ARCHITECTURE.md: {from} does not depend on {to}"));
    }
    // Cargo rejects cycles, so the search ends.
    let arrows = &arrows & &dependencies;
    for (from, to) in dependencies.iter().filter(|(from, to)| !reaches(&arrows, from, to)) {
        faults.push(format!("{from} depends on {to}, but no arrows of ARCHITECTURE.md lead there"));
    }
    faults
}

/// Parses lines such as `a ──► b ──► c, d`.
fn arrows(page: &str) -> Edges<'_> {
    let mut arrows = Edges::new();
    for steps in page.lines().map(|line| line.split(" ──► ")) {
        for (from, targets) in steps.clone().zip(steps.skip(1)) {
            arrows.extend(targets.split(", ").map(|to| (from, to)));
        }
    }
    arrows
}

fn reaches(arrows: &Edges, from: &str, to: &str) -> bool {
    arrows.iter().any(|(start, end)| *start == from && (*end == to || reaches(arrows, end, to)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrows_and_dependencies_must_agree() {
        let manifests = [("a", "milena-b.x\nmilena-c = 1".into()), ("b", "milena-c.x".into())];
        let faults = |arrows| compare(&format!("| `a` |\n| `b` |\n{arrows}"), &manifests).join("");
        assert_eq!(faults("a ──► b ──► c"), "");
        assert!(faults("a ──► b, c").starts_with("b depends on c"));
        assert!(faults("a ──► b ──► c, a").ends_with("b does not depend on a"));
    }
}
