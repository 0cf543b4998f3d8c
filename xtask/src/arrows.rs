//! Checks the crates and arrows of ARCHITECTURE.md against Cargo's manifests, and that
//! dependencies between the top-level folders run one way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

/// The top-level folders of the product. Each is a crate or holds several, and may depend only on
/// the folders after it.
pub const LAYERS: [&str; 8] =
    ["cli", "http", "broker", "crates", "storage", "client", "protocol", "foundation"];

/// Pairs of a crate and one that it depends on.
type Edges<'a> = BTreeSet<(&'a str, &'a str)>;

/// Returns a line for each crate without a row, each arrow that is no dependency, and each
/// dependency that no arrows lead to or that runs against the order of [`LAYERS`].
pub fn violations(root: &Path) -> io::Result<Vec<String>> {
    let mut folders = Vec::new();
    for (layer, folder) in LAYERS.into_iter().map(|name| root.join(name)).enumerate() {
        if folder.join("Cargo.toml").exists() {
            folders.push((layer, folder));
        } else {
            for entry in fs::read_dir(folder)? {
                folders.extend(Some(entry?.path()).filter(|it| it.is_dir()).map(|it| (layer, it)));
            }
        }
    }
    let (mut manifests, mut layers) = (Vec::new(), BTreeMap::new());
    for (layer, folder) in &folders {
        let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        manifests.push((name, fs::read_to_string(folder.join("Cargo.toml"))?));
        layers.insert(name, *layer);
    }
    let mut faults = compare(&fs::read_to_string(root.join("ARCHITECTURE.md"))?, &manifests);
    faults.extend(upward_dependencies(&dependencies(&manifests), &layers));
    Ok(faults)
}

/// Returns the dependencies between our crates, without those of tests.
fn dependencies<'a>(manifests: &'a [(&str, String)]) -> Edges<'a> {
    let mut dependencies = Edges::new();
    for (name, manifest) in manifests {
        let lines = manifest.lines().take_while(|line| *line != "[dev-dependencies]");
        let names = lines.filter_map(|line| line.strip_prefix("milena-")?.split(['.', ' ']).next());
        dependencies.extend(names.map(|other| (*name, other)));
    }
    dependencies
}

/// Describes each dependency on a higher folder. `layers` has each crate's index in [`LAYERS`].
fn upward_dependencies(dependencies: &Edges, layers: &BTreeMap<&str, usize>) -> Vec<String> {
    let describe = |(from, to): &(&str, &str)| {
        let (own, other) = (*layers.get(from)?, *layers.get(to)?);
        (other < own).then(|| {
            format!("{from} depends on {to}, but {}/ is below {}/", LAYERS[own], LAYERS[other])
        })
    };
    dependencies.iter().filter_map(describe).collect()
}

fn compare(page: &str, manifests: &[(&str, String)]) -> Vec<String> {
    let (arrows, dependencies, mut faults) = (arrows(page), dependencies(manifests), Vec::new());
    let table = page.split("──►").next().unwrap_or_default();
    for (name, _) in manifests {
        if !table.contains(&format!("| `{name}` |")) {
            faults.push(format!("ARCHITECTURE.md: {name} needs a row with its invariant"));
        }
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

    #[test]
    fn a_crate_may_not_depend_on_a_higher_folder() {
        let layers = BTreeMap::from([("a", 0), ("b", 1), ("c", 1)]);
        let faults = |edge| upward_dependencies(&Edges::from([edge]), &layers).join("");
        assert_eq!(faults(("a", "b")), "");
        assert_eq!(faults(("c", "b")), "");
        assert_eq!(faults(("b", "a")), "b depends on a, but http/ is below cli/");
    }
}
