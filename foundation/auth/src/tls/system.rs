//! The truststore of the operating system.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::stores::CertificateStore;
use crate::text;

/// The files in which Linux distributions keep the certificates of trusted CAs.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The CAs that this system trusts; `None` if it has none. If `SSL_CERT_FILE` or `SSL_CERT_DIR`
/// (directories, separated by colons) is set, only their certificates are trusted.
pub fn system_authorities() -> Option<CertificateStore> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    match (variable("SSL_CERT_FILE"), variable("SSL_CERT_DIR")) {
        (None, None) => BUNDLES.iter().find_map(|path| read(Path::new(path))),
        (file, directories) => read_all(file, directories),
    }
}

fn read_all(file: Option<OsString>, directories: Option<OsString>) -> Option<CertificateStore> {
    let directories = directories.iter().flat_map(env::split_paths);
    let entries = directories.filter_map(|directory| directory.read_dir().ok()).flatten().flatten();
    let files = entries.map(|entry| entry.path()).filter(|path| path.is_file());
    let files = file.map(PathBuf::from).into_iter().chain(files);
    let mut all: Vec<_> = files.filter_map(|path| read(&path)).flat_map(|store| store.0).collect();
    // A directory has most certificates under several names.
    all.sort_by(|one, other| one[..].cmp(&other[..]));
    all.dedup();
    (!all.is_empty()).then_some(CertificateStore(all))
}

fn read(path: &Path) -> Option<CertificateStore> {
    CertificateStore::read(&text::read_bytes(path).ok()?).ok()
}
