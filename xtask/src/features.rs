//! Checks that `cargo test --workspace` can reuse the build of `cargo run`. A single other feature
//! of a dependency would compile everything above it again.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::Command;

/// Returns a line for each package that the two commands build with different features.
pub fn violations(root: &Path) -> io::Result<BTreeSet<String>> {
    let mut faults = BTreeSet::new();
    // A package that a macro uses too is built twice, and one build could hide the other.
    for edges in ["normal,no-proc-macro", "normal,build"] {
        let run = tree(root, &["--edges", edges])?;
        let test = tree(root, &["--workspace", "--edges", &format!("{edges},dev")])?;
        faults.extend(differences(&run, &test));
    }
    Ok(faults)
}

/// Lists packages as `NAME VERSION|FEATURES`.
fn tree(root: &Path, selection: &[&str]) -> io::Result<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(root).args(["tree", "--prefix=none", "--color=never", "--format={p}|{f}"]);
    let output = cargo.args(selection).output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).replace(" (*)", ""))
}

fn differences(run: &str, test: &str) -> Vec<String> {
    let test: BTreeSet<_> = test.lines().filter_map(|line| line.split_once('|')).collect();
    let run = run.lines().filter_map(|line| line.split_once('|'));
    let describe = |(package, features)| {
        let other = test.iter().find(|it| it.0 == package).map_or("", |it| it.1);
        format!(
            "{package} has the features [{features}] in `cargo run` and [{other}] in the tests: \
             add the difference to testing/features/Cargo.toml"
        )
    };
    run.filter(|line| !test.contains(line)).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_further_feature_of_a_shared_package_is_reported() {
        let found = differences("a v1|std\nb v1|", "a v1|rc,std\nb v1|\nc v1|std");
        assert!(matches!(&*found, [it] if it.starts_with("a v1") && it.contains("[rc,std]")));
    }
}
