//! The secure node on this machine, whose files let commands authenticate without flags.
//!
//! A secure node records its data directory in `$XDG_STATE_HOME/milena/nodes`, and holds a lock on
//! that record while it runs. Commands of the same user find it there, whatever its `log.dirs`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use milena_auth::{properties, text};
use milena_runtime::config::{Config, ConfigSources, SecureFiles};

use crate::output::print_stderr;

/// The data directories of the Debian package and of the container image.
const PACKAGED: [&str; 2] = ["/var/lib/milena", "/var/lib/kafka/data"];
/// The configuration of the Debian package, whose node runs as another user than commands do.
const PACKAGED_CONFIG: &str = "/etc/milena/server.properties";

/// The files of the secure node on this machine: one that this user is running, else the one in
/// the default data directory or in that of a package. Without any, the files that a node in the
/// default directory would have.
pub fn files() -> SecureFiles {
    let configured = |file| Config::secure_files(&ConfigSources::of_process(file, Vec::new())).ok();
    let default = configured(None).unwrap_or_else(|| SecureFiles::of(Path::new("")));
    if milena_broker::tools::socket::exists(default.directory()) {
        return default;
    }
    let packaged = PACKAGED.map(|path| SecureFiles::of(Path::new(path)));
    let known = running_node().into_iter().chain([default.clone()]);
    let mut known = known.chain(configured(Some(PACKAGED_CONFIG.into()))).chain(packaged);
    known.find(|files| files.local_client().exists()).unwrap_or(default)
}

/// Records a running secure node for [`files`], until the returned file is closed.
///
/// # Errors
/// When the user has no writable home directory.
pub fn register(files: &SecureFiles) -> io::Result<File> {
    let registry = registry().ok_or(io::ErrorKind::NotFound)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&registry)?;
    for (record, directory) in records() {
        if matches!(directory.try_exists(), Ok(false)) {
            // Another node may be removing it too.
            let _ = fs::remove_file(record);
        }
    }
    let directory = fs::canonicalize(files.directory())?;
    let mut hasher = DefaultHasher::new();
    directory.hash(&mut hasher);
    let mut record = File::create(registry.join(format!("{:016x}", hasher.finish())))?;
    record.write_all(directory.as_os_str().as_bytes())?;
    record.lock_shared()?;
    Ok(record)
}

/// A running node, unless nodes of several clusters are running: a guess could change the wrong
/// cluster.
fn running_node() -> Option<SecureFiles> {
    let is_locked = |record: &Path| File::open(record).is_ok_and(|file| file.try_lock().is_err());
    let running = records().into_iter().filter(|(record, _)| is_locked(record));
    let nodes: Vec<SecureFiles> = running.map(|(_, path)| SecureFiles::of(&path)).collect();
    let clusters: BTreeSet<String> = nodes.iter().filter_map(cluster_id).collect();
    if clusters.len() <= 1 {
        return nodes.into_iter().next();
    }
    print_stderr("nodes of several secure clusters run on this machine; choose one with");
    for node in nodes {
        print_stderr(format_args!("  --command-config {}", node.local_client().display()));
    }
    None
}

fn cluster_id(node: &SecureFiles) -> Option<String> {
    let bytes = text::read_bytes(node.directory().join("meta.properties")).ok()?;
    let entries = properties::parse(&bytes).ok()?;
    entries.into_iter().find(|entry| entry.key == "cluster.id").map(|entry| entry.value)
}

/// Each record's path, and the data directory that it names.
fn records() -> Vec<(PathBuf, PathBuf)> {
    let entries = registry().and_then(|path| fs::read_dir(path).ok()).into_iter().flatten();
    let records = entries.flatten().filter_map(|entry| {
        let directory = text::read_bytes(entry.path()).ok().filter(|bytes| !bytes.is_empty())?;
        Some((entry.path(), OsString::from_vec(directory).into()))
    });
    records.collect()
}

fn registry() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")));
    Some(state?.join("milena/nodes"))
}
