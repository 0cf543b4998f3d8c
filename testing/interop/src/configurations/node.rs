//! Starts a Milena node with a configuration.

use std::fs;
use std::path::Path;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::node::serve_command;

/// Settings with the node's own ports and paths.
pub type ResolvedSettings = Vec<(String, String)>;

/// A node that was started; killed when it is dropped.
pub struct StartedNode(MilenaNode);

pub struct ServingNode {
    pub cluster: String,
    /// The address of its first listener for clients on this machine.
    pub address: String,
}

impl StartedNode {
    /// Starts a node in a directory with a settings file, if there is one, and an environment.
    pub fn start(
        place: &TestEnvironment,
        directory: &Path,
        file: &ResolvedSettings,
        environment: &ResolvedSettings,
    ) -> TaskResult<Self> {
        let making = || TaskError::context(format!("cannot write into {}", directory.display()));
        fs::create_dir_all(directory).map_err(making())?;
        let path = directory.join("server.properties");
        let lines = Vec::from_iter(file.iter().map(|(key, value)| format!("{key}={value}\n")));
        fs::write(&path, lines.concat()).map_err(making())?;
        let mut command =
            serve_command(&place.binary, "warn", (!file.is_empty()).then_some(&*path));
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("KAFKA_")) {
            command.env_remove(name);
        }
        // Kafka has no HTTP, so its configurations set no port for it.
        command.envs(environment.iter().cloned()).args(["--set", "http.listeners="]);
        MilenaNode::run(&mut command, &directory.join("node")).map(Self)
    }

    pub fn wait_until_serving(&mut self) -> TaskResult<ServingNode> {
        self.0.wait_until_ready()?;
        let printed = self.0.printed.take().unwrap_or_default();
        let port = printed.first.rsplit(':').next().unwrap_or_default();
        Ok(ServingNode { cluster: printed.cluster_id, address: format!("localhost:{port}") })
    }

    /// Waits until the node exits without serving, and returns its error message.
    pub fn wait_for_startup_failure(mut self) -> TaskResult<String> {
        match (self.0.wait_until_ready(), self.0.process.exit_status()) {
            (Ok(()), _) => Err(TaskError::new("the node started")),
            (_, Ok(Some(status))) if status.success() => {
                Err(TaskError::new("the node ended without an error"))
            }
            (Err(error), _) => Ok(error.to_string()),
        }
    }
}
