//! Collects the licences of all crates in the binary, which must be distributed with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;
use serde::Deserialize;

use super::failure::cannot;

const LIMIT: Duration = Duration::from_secs(120);
/// The prefixes of licence files.
const NAMES: [&str; 4] = ["LICENSE", "LICENCE", "COPYING", "NOTICE"];
/// The licence and the title of each vendored work.
const VENDORED: [(&str, &str); 3] = [
    ("http/src/console/assets/vendor/uplot.LICENSE", "uPlot 1.6.32 (MIT)"),
    ("schemas/proto/google/protobuf/LICENSE", ".proto files of Protocol Buffers (BSD-3-Clause)"),
    ("schemas/proto/google/type/LICENSE", ".proto files of Google APIs (Apache-2.0)"),
];

#[derive(Deserialize)]
struct CargoMetadata {
    packages: Vec<CargoPackage>,
    resolve: ResolvedGraph,
}

#[derive(Deserialize)]
struct CargoPackage {
    id: String,
    name: String,
    version: String,
    license: Option<String>,
    /// The crate's registry, or `None` for the crates of this workspace.
    source: Option<String>,
    manifest_path: String,
}

#[derive(Deserialize)]
struct ResolvedGraph {
    nodes: Vec<ResolvedNode>,
}

#[derive(Deserialize)]
struct ResolvedNode {
    id: String,
    deps: Vec<PackageDependency>,
}

#[derive(Deserialize)]
struct PackageDependency {
    pkg: String,
    dep_kinds: Vec<DependencyKind>,
}

#[derive(Deserialize)]
struct DependencyKind {
    /// `build` or `dev`; none for a normal dependency.
    kind: Option<String>,
}

/// Lists all third-party crates in the binary for a target, with their licences.
pub fn of(root: &Path, target: &str) -> TaskResult<String> {
    let said = ExternalProgram::new(env!("CARGO"), LIMIT)
        .args(["metadata", "--format-version", "1", "--filter-platform", target])
        .current_dir(root)
        .run_for_stdout()?;
    let metadata: CargoMetadata = serde_json::from_str(&said)
        .map_err(TaskError::context("cannot read Cargo's list of crates"))?;
    let built_in = metadata.linked_packages();
    // A text that many crates share is printed once.
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in &metadata.packages {
        if package.source.is_some() && built_in.contains(package.id.as_str()) {
            texts.entry(package.text()).or_default().push(package.title());
        }
    }
    // A build dependency, but the library that it compiles is linked.
    if let Some(package) = metadata.packages.iter().find(|it| it.name == "openssl-src") {
        let path = Path::new(&package.manifest_path).with_file_name("openssl/LICENSE.txt");
        let text = fs::read_to_string(&path).map_err(cannot("read", &path))?;
        let version = package.version.rsplit('+').next().unwrap_or_default();
        texts.entry(text).or_default().push(format!("OpenSSL {version} (Apache-2.0)"));
    }
    for (file, title) in VENDORED {
        let path = root.join(file);
        let text = fs::read_to_string(&path).map_err(cannot("read", &path))?;
        texts.entry(text).or_default().push(title.to_owned());
    }
    let mut notices = "Milena contains these libraries, under their licences:\n".to_owned();
    for (text, titles) in &texts {
        let _ = write!(notices, "\n{}\n{}\n\n{text}\n", "=".repeat(80), titles.join("\n"));
    }
    Ok(notices)
}

impl CargoMetadata {
    /// Returns the ids of all packages that are linked into the binary.
    fn linked_packages(&self) -> BTreeSet<&str> {
        let nodes: BTreeMap<&str, &ResolvedNode> =
            self.resolve.nodes.iter().map(|node| (node.id.as_str(), node)).collect();
        let program = self.packages.iter().find(|package| package.name == "milena");
        let mut waiting: Vec<&str> =
            program.map(|program| program.id.as_str()).into_iter().collect();
        let mut found = BTreeSet::new();
        while let Some(id) = waiting.pop() {
            if !found.insert(id) {
                continue;
            }
            let dependencies = nodes.get(id).map_or([].as_slice(), |node| &node.deps);
            let is_part =
                |it: &&PackageDependency| it.dep_kinds.iter().any(|kind| kind.kind.is_none());
            waiting.extend(dependencies.iter().filter(is_part).map(|it| it.pkg.as_str()));
        }
        found
    }
}

impl CargoPackage {
    fn title(&self) -> String {
        let license = self.license.as_deref().unwrap_or("see below");
        format!("{} {} ({license})", self.name, self.version)
    }

    /// Returns the contents of the package's licence files.
    fn text(&self) -> String {
        let folder = Path::new(&self.manifest_path).parent().unwrap_or(Path::new("."));
        let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
        let mut files: Vec<_> = entries
            .filter(|entry| {
                let name = entry.file_name().to_string_lossy().to_uppercase();
                NAMES.iter().any(|begin| name.starts_with(begin)) && entry.path().is_file()
            })
            .map(|entry| entry.path())
            .collect();
        files.sort();
        let texts: Vec<String> =
            files.iter().filter_map(|file| fs::read_to_string(file).ok()).collect();
        texts.join("\n")
    }
}
