//! The works of others in the binary, and their licences, which must be distributed with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;
use serde::Deserialize;

use super::failure::cannot;
use super::toolchain::openssl_version;

const LIMIT: Duration = Duration::from_secs(300);
/// The prefixes of licence files.
const NAMES: [&str; 4] = ["LICENSE", "LICENCE", "COPYING", "NOTICE"];
/// The name, version, licence and licence file of each work that is copied into the sources.
const VENDORED: [[&str; 4]; 3] = [
    ["uplot", "1.6.32", "MIT", "http/src/console/assets/vendor/uplot.LICENSE"],
    [
        "protobuf-well-known-types",
        "",
        "BSD-3-Clause",
        "crates/schemas/proto/google/protobuf/LICENSE",
    ],
    ["googleapis-common-types", "", "Apache-2.0", "crates/schemas/proto/google/type/LICENSE"],
];
/// Licence files of C libraries and of data, below the crates that contain them.
const NESTED_LICENCES: [&str; 3] =
    ["liblz4/lib/LICENSE", "zstd/LICENSE", "src/unicode_tables/LICENSE-UNICODE"];

/// A library in the binary.
#[derive(Debug)]
pub struct Component {
    /// The type of its package URL: `cargo` or `generic`.
    pub kind: &'static str,
    pub name: String,
    /// Empty for files that have no version.
    pub version: String,
    /// An SPDX expression, unless the library has only a licence file.
    pub licence: Option<String>,
    licence_text: String,
}

#[derive(Deserialize)]
struct CargoMetadata {
    packages: Vec<CargoPackage>,
}

#[derive(Deserialize)]
struct CargoPackage {
    name: String,
    version: String,
    license: Option<String>,
    /// The crate's registry, or `None` for the crates of this workspace.
    source: Option<String>,
    manifest_path: PathBuf,
}

/// Lists the components of the binary for a target.
pub fn of(root: &Path, target: &str) -> TaskResult<Vec<Component>> {
    let cargo = |arguments: &str| {
        let cargo = ExternalProgram::new(env!("CARGO"), LIMIT).current_dir(root);
        cargo.args(arguments.split(' ')).args([target, "--locked"]).run_for_stdout()
    };
    // The metadata alone would add what only the features of tests need.
    let tree = cargo("tree --package milena --edges normal --prefix none --color never --target")?;
    let linked: BTreeSet<Vec<&str>> =
        tree.lines().map(|line| line.split(' ').take(2).collect()).collect();
    let metadata: CargoMetadata =
        serde_json::from_str(&cargo("metadata --format-version 1 --filter-platform")?)
            .map_err(TaskError::context("cannot read Cargo's list of crates"))?;
    let is_linked = |package: &CargoPackage| {
        package.source.is_some()
            && linked.contains([&*package.name, &format!("v{}", package.version)].as_slice())
    };
    let crates = metadata.packages.into_iter().filter(is_linked);
    let mut components: Vec<Component> = crates.map(CargoPackage::into_component).collect();
    let openssl = openssl_src::source_dir().join("LICENSE.txt");
    let openssl = openssl.to_string_lossy();
    let openssl = ["openssl", openssl_version(), "Apache-2.0", &openssl];
    for [name, version, licence, file] in VENDORED.into_iter().chain([openssl]) {
        let path = root.join(file);
        components.push(Component {
            kind: "generic",
            name: name.to_owned(),
            version: version.to_owned(),
            licence: Some(licence.to_owned()),
            licence_text: fs::read_to_string(&path).map_err(cannot("read", &path))?,
        });
    }
    Ok(components)
}

/// Returns the text of `THIRD-PARTY.txt`. A licence that many components share is printed once.
pub fn notices(components: &[Component]) -> String {
    let mut texts: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for Component { name, version, licence, licence_text, .. } in components {
        let licence = licence.as_deref().unwrap_or("see below");
        let title = format!("{} ({licence})", format!("{name} {version}").trim_end());
        texts.entry(licence_text).or_default().push(title);
    }
    let mut notices = "Milena contains these libraries, under their licences:\n".to_owned();
    for (text, titles) in &texts {
        let _ = write!(notices, "\n{}\n{}\n\n{text}\n", "=".repeat(80), titles.join("\n"));
    }
    notices
}

impl CargoPackage {
    fn into_component(self) -> Component {
        Component {
            kind: "cargo",
            licence_text: self.licence_text(),
            name: self.name,
            version: self.version,
            // Old crates separate alternatives with a slash.
            licence: self.license.map(|it| it.replace(" / ", "/").replace('/', " OR ")),
        }
    }

    /// Returns the contents of the package's licence files.
    fn licence_text(&self) -> String {
        let folder = self.manifest_path.parent().unwrap_or(Path::new("."));
        let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
        let mut files: Vec<_> = entries
            .filter(|entry| {
                let name = entry.file_name().to_string_lossy().to_uppercase();
                NAMES.iter().any(|prefix| name.starts_with(prefix))
            })
            .map(|entry| entry.path())
            .collect();
        files.sort();
        files.extend(NESTED_LICENCES.map(|file| folder.join(file)));
        let texts: Vec<String> =
            files.iter().filter_map(|file| fs::read_to_string(file).ok()).collect();
        texts.join("\n")
    }
}
