//! A MinIO server on the loopback interface, with one bucket.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult, poll_until};
use milena_programs::environment::TestEnvironment;
use milena_programs::process::BackgroundProcess;
use milena_programs::{packages, ports};

pub const BUCKET: &str = "logs";
pub const KEY_ID: &str = "milena";
pub const SECRET: &str = "minio-secret-key";

/// The server's process, killed on drop.
pub struct Minio {
    _process: BackgroundProcess,
    pub address: String,
    /// The directory of the bucket, which has a directory for each object.
    pub bucket: PathBuf,
}

impl Minio {
    pub fn start(place: &TestEnvironment, directory: &Path) -> TaskResult<Self> {
        let (data, address) =
            (directory.join("minio"), format!("127.0.0.1:{}", ports::free_port()?));
        let bucket = data.join(BUCKET);
        std::fs::create_dir_all(&bucket).map_err(TaskError::context("cannot create the bucket"))?;
        let process = Command::new(packages::minio(place)?)
            .args(["server", "--quiet", "--address", &address, "--certs-dir"])
            .args([directory.join("certificates"), data])
            .envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET)])
            // Without these it contacts its maker and opens a second port.
            .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|it| (it, "off")))
            .stdout(Stdio::null())
            .spawn()
            .map_err(TaskError::context("cannot start MinIO"))?;
        let minio = Self { _process: BackgroundProcess(process), address, bucket };
        let connect = || {
            let connected = std::net::TcpStream::connect(&minio.address);
            connected.map(|_| String::new()).map_err(TaskError::context("MinIO does not listen"))
        };
        match poll_until("", Duration::from_secs(60), connect) {
            failure if failure.is_empty() => Ok(minio),
            failure => Err(TaskError::new(failure)),
        }
    }
}
