//! Runs a complete node inside another application, such as a test, with no process to manage and
//! no port to choose.
//!
//! ```no_run
//! # fn main() -> Result<(), milena_broker::embedded::EmbeddedError> {
//! use milena_broker::embedded::EmbeddedNode;
//!
//! let node = EmbeddedNode::start("/tmp/milena-test", &["num.partitions=3"])?;
//! println!("clients connect to {}", node.bootstrap_servers());
//! node.stop()?;
//! # Ok(())
//! # }
//! ```

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milena_runtime::config::Config;
pub use milena_runtime::config::ConfigError;
use milena_runtime::system::environment::NodeEnvironment;
use tokio::runtime::Runtime;
use tokio::sync::Notify;

use crate::node::{Node, runtime};
pub use crate::node::{ServeError, StartError};

/// How long a stopping node waits for its threads, which may be blocked on a slow disk.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a stopping node checks whether its directories are released.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A broker and controller that runs on threads of this process. It stops when it is dropped.
///
/// # Examples
///
/// ```no_run
/// use milena_broker::embedded::EmbeddedNode;
/// use milena_client::client::{Client, ClientOptions};
/// use milena_client::producer::{NewRecord, Producer, ProducerOptions};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let node = EmbeddedNode::start(std::env::temp_dir().join("milena-test"), &[])?;
/// let client = Client::connect(ClientOptions::new(node.bootstrap_servers())).await?;
/// let producer = Producer::new(client, ProducerOptions::default());
/// producer.send(NewRecord::new("greetings").value("hello")).await?.wait().await?;
/// node.stop()?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct EmbeddedNode {
    bootstrap_servers: String,
    stop: Arc<Notify>,
    thread: Option<JoinHandle<Result<(), EmbeddedError>>>,
}

impl EmbeddedNode {
    /// Starts a node on a data directory, creating it if necessary, and returns once the node
    /// serves clients. On an empty directory this takes milliseconds.
    ///
    /// `settings` are `key=value` pairs, with the keys of `docs/reference/configuration.md`. By
    /// default the node forms a single-node cluster, listens on a free loopback port, and does not
    /// serve HTTP.
    ///
    /// # Errors
    /// When a setting is not valid, or the node cannot start.
    pub fn start(
        data_directory: impl AsRef<Path>,
        settings: &[&str],
    ) -> Result<Self, EmbeddedError> {
        let directory = data_directory.as_ref().display();
        let defaults = [
            format!("log.dirs={directory}"),
            "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
            "http.listeners=".to_owned(),
        ];
        let settings = settings.iter().map(|setting| (*setting).to_owned());
        let settings: Vec<_> = defaults.into_iter().chain(settings).collect();
        let config = Config::from_settings(&settings).map_err(EmbeddedError::Config)?;
        let stop = Arc::new(Notify::new());
        let (ready, is_ready) = sync_channel(1);
        let stop_requested = stop.clone();
        let thread = std::thread::Builder::new()
            .name("milena-node".to_owned())
            .spawn(move || run(config, &stop_requested, &ready))
            .map_err(EmbeddedError::System)?;
        let mut node = Self { bootstrap_servers: String::new(), stop, thread: Some(thread) };
        node.bootstrap_servers = node.wait_until_ready(&is_ready)?;
        Ok(node)
    }

    /// Returns the address for clients, as `host:port`.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Stops the node and waits until it has released its data directory.
    ///
    /// # Errors
    /// The cause, if the node had already stopped on its own.
    pub fn stop(mut self) -> Result<(), EmbeddedError> {
        self.end()
    }

    fn wait_until_ready(&mut self, is_ready: &Receiver<String>) -> Result<String, EmbeddedError> {
        match is_ready.recv() {
            Ok(bootstrap_servers) => Ok(bootstrap_servers),
            // The thread has exited, and its result holds the cause.
            Err(_) => Err(self.end().err().unwrap_or_else(ended_early)),
        }
    }

    fn end(&mut self) -> Result<(), EmbeddedError> {
        self.stop.notify_one();
        let Some(thread) = self.thread.take() else { return Ok(()) };
        thread.join().unwrap_or_else(|_| Err(ended_early()))
    }
}

impl Drop for EmbeddedNode {
    fn drop(&mut self) {
        // After an error the data is as safe as after a kill, so there is nothing to do.
        let _ = self.end();
    }
}

fn ended_early() -> EmbeddedError {
    EmbeddedError::System(io::Error::other("the node's thread exited unexpectedly"))
}

/// Runs a node until `stop` is notified. `ready` receives the address for clients.
fn run(config: Config, stop: &Notify, ready: &SyncSender<String>) -> Result<(), EmbeddedError> {
    let runtime = runtime::build(SHUTDOWN_TIMEOUT).map_err(EmbeddedError::System)?;
    let mut locks = Vec::new();
    let served = serve(&runtime, config, stop, ready, &mut locks);
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    // Threads that hold a directory exit on their own, and only then is its lock released.
    let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
    while locks.iter().any(|lock| lock.strong_count() > 0) && Instant::now() < deadline {
        std::thread::sleep(RELEASE_POLL_INTERVAL);
    }
    served
}

fn serve(
    runtime: &Runtime,
    config: Config,
    stop: &Notify,
    ready: &SyncSender<String>,
    locks: &mut Vec<Weak<File>>,
) -> Result<(), EmbeddedError> {
    let failed = Arc::new(Notify::new());
    let end = failed.clone();
    let end = Arc::new(move || end.notify_one());
    let environment = NodeEnvironment { end, ..NodeEnvironment::real() };
    let node = runtime.block_on(Node::start_on(environment, config, Instant::now()));
    let node = node.map_err(EmbeddedError::Start)?;
    let controller = node.broker().controllers.local.clone();
    locks.extend(node.broker().replicas.all_directories().map(|directory| directory.lock()));
    let stopped = || async {
        stop.notified().await;
        Ok(())
    };
    let served = node.serve_until(stopped, |banner| {
        let address = banner.listeners.first().map(|(_, endpoint)| endpoint.to_string());
        // The receiver waits until the node is serving or has stopped.
        let _ = ready.send(address.unwrap_or_default());
    });
    let served = runtime.block_on(async {
        tokio::select! {
            served = served => served.map_err(EmbeddedError::Serve),
            () = failed.notified() => Err(EmbeddedError::Metadata),
        }
    });
    controller.stop();
    served
}

/// Why an embedded node failed to start or stopped.
#[derive(Debug, thiserror::Error)]
pub enum EmbeddedError {
    /// A setting is not valid.
    #[error(transparent)]
    Config(ConfigError),
    /// The node did not start.
    #[error(transparent)]
    Start(StartError),
    /// The node stopped on its own.
    #[error(transparent)]
    Serve(ServeError),
    /// The node stopped immediately because its metadata log failed. See its log output for the
    /// cause.
    #[error(
        "the node stopped because its metadata log failed; see its log for the cause. A restart \
         recovers from the data on disk"
    )]
    Metadata,
    /// The operating system could not create a thread.
    #[error("operating system error: {0}")]
    System(io::Error),
}
