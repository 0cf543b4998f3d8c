//! The object store of a run with tiered topics: a MinIO server on loopback, with one bucket.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use milena_tier::TierError;
use milena_tier::store::{self, Credentials, Store, StoreUrl};

use super::process::ChildProcess;
use crate::tool;

/// Where `cargo xtask nemesis` installs the server, relative to the repository root.
const INSTALLED: &str = "target/interop/minio/environment/bin/minio";
const BUCKET: &str = "nemesis";
const KEY_ID: &str = "nemesis";
const SECRET: &str = "nemesis-secret-key";
/// Makes uploads, retention and compaction run several times in each round.
const FREQUENT_TASKS: [&str; 3] = [
    "milena.tier.upload.interval.ms=1000",
    "remote.log.manager.task.interval.ms=1000",
    "log.retention.check.interval.ms=1000",
];

/// Finds the MinIO server at the given path or in the default location.
pub fn find_minio(given: Option<&Path>) -> io::Result<PathBuf> {
    let path = given.unwrap_or(Path::new(INSTALLED));
    path.canonicalize().map_err(|_| {
        io::Error::other(format!("no MinIO at {path:?}: `cargo xtask nemesis` installs it"))
    })
}

/// The server, which keeps its objects and its port across restarts.
#[derive(Debug)]
pub struct ObjectStore {
    binary: PathBuf,
    directory: PathBuf,
    port: u16,
    process: Option<ChildProcess>,
}

impl ObjectStore {
    /// Creates the bucket under a directory, without starting the server.
    pub fn prepare(binary: &Path, below: &Path) -> io::Result<Self> {
        let directory = below.join("minio");
        std::fs::create_dir_all(directory.join("data").join(BUCKET))?;
        Ok(Self {
            binary: binary.into(),
            directory,
            port: super::plan::free_port()?,
            process: None,
        })
    }

    /// Returns the settings with which nodes use the bucket.
    pub fn node_settings(&self) -> Vec<String> {
        access_settings(self.port).into_iter().chain(FREQUENT_TASKS.map(String::from)).collect()
    }

    /// Starts the server unless it is running. The calling thread must outlive it.
    pub fn start(&mut self) -> io::Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        // `ChildProcess` passes on only the arguments of a command.
        let mut command = tool::find("env");
        command
            .args([format!("MINIO_ROOT_USER={KEY_ID}"), format!("MINIO_ROOT_PASSWORD={SECRET}")])
            // Without these it contacts its maker and opens a second port.
            .args(["MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off"])
            .arg(&self.binary)
            .args(["server", "--quiet", "--address", &format!("127.0.0.1:{}", self.port)])
            .arg("--certs-dir")
            .args(["certificates", "data"].map(|name| self.directory.join(name)));
        self.process = Some(ChildProcess::start(&command, &self.directory.join("log"))?);
        Ok(())
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Returns the server's process, unless it has been killed.
    pub fn process(&mut self) -> Option<&mut ChildProcess> {
        self.process.as_mut()
    }

    /// Checks every object in the bucket with `milena tier verify`.
    ///
    /// # Errors
    /// When one is damaged or missing, with the command's output.
    pub fn verify(&self, milena: &Path) -> io::Result<()> {
        tool::run(&mut self.command(milena, &["tier", "verify"]), "")
    }

    /// Prepares an empty data directory with `milena restore`, which fences the old cluster.
    ///
    /// # Errors
    /// When the command fails, with its output.
    pub fn restore(&self, milena: &Path, directory: &Path) -> io::Result<()> {
        let mut command = self.command(milena, &["restore", "--fence-old-cluster"]);
        tool::run(command.arg("--log-dir").arg(directory), "")
    }

    /// Opens the bucket in this process.
    pub fn open(&self) -> Result<Arc<dyn Store>, TierError> {
        let keys = Credentials { key_id: Some(KEY_ID.into()), secret: Some(SECRET.into()) };
        store::open(&StoreUrl::parse(&url(self.port))?, &keys)
    }

    /// The port of the server on loopback.
    pub fn port(&self) -> u16 {
        self.port
    }

    fn command(&self, milena: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(milena);
        command.args(arguments).arg(url(self.port)).env_remove("AWS_SESSION_TOKEN");
        command.envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
        command
    }
}

/// Returns the settings with which a node reaches the bucket through a port on loopback.
pub fn access_settings(port: u16) -> [String; 3] {
    [
        format!("milena.tier.url={}", url(port)),
        format!("milena.tier.access.key.id={KEY_ID}"),
        format!("milena.tier.secret.access.key={SECRET}"),
    ]
}

fn url(port: u16) -> String {
    format!("s3://{BUCKET}/cluster?endpoint=http://127.0.0.1:{port}")
}
