//! `nemesis up`: starts a topology for a benchmark, an interop suite or a trial by hand.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum};
use milena_base::spelling::did_you_mean;
use milena_cluster::configs;
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::process::BackgroundProcess;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::cluster::access::write_properties;
use crate::cluster::broker::BrokerProgram;
use crate::cluster::milena;
use crate::cluster::needs::ClusterNeeds;
use crate::cluster::process::with_parent_death_signal;
use crate::cluster::topology::Topology;
use crate::deployment::{Deployment, DeploymentPlan, enter_namespaces};
use crate::error::RunResult;
use crate::spec::Spec;

#[derive(Args, Debug)]
pub struct UpArguments {
    /// `production`, `combined` or `plain`, with options such as `production:slow-volumes`.
    #[arg(long, default_value = "production")]
    topology: Spec,
    /// What to start beside the cluster.
    #[arg(long, value_enum, value_delimiter = ',')]
    with: Vec<Service>,
    /// A setting of every node, as KEY=VALUE.
    #[arg(long, value_parser = broker_setting)]
    set: Vec<String>,
    /// The `milena` binary. Defaults to `MILENA_BIN`, or else to the local build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// A new directory in which the nodes' files are kept. Defaults to a temporary one.
    #[arg(long)]
    directory: Option<PathBuf>,
    /// What to run in the clients' network, where `milena` acts as the administrator. Defaults to
    /// a shell.
    #[arg(last = true)]
    command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Service {
    Store,
    Registry,
    Zookeeper,
    /// A second cluster of one node.
    Mirror,
}

/// Rejects an unknown key. A node would only warn in its log, and the trial would use the default.
fn broker_setting(text: &str) -> Result<String, String> {
    let key = text.split_once('=').ok_or("use KEY=VALUE, as in num.partitions=3")?.0.trim();
    if configs::broker(key).is_none() && !key.starts_with("config.providers") {
        let suggestion = did_you_mean(key, configs::of_brokers().iter().map(|it| it.name));
        return Err(format!("{key} is not a broker setting{suggestion}"));
    }
    Ok(text.to_owned())
}

/// Returns whether the command has succeeded, and no node has exited meanwhile.
///
/// # Errors
/// When the cluster does not start.
pub fn run(arguments: &UpArguments) -> RunResult<bool> {
    let mut spec = arguments.topology.clone();
    let (topology, needs) = (Topology::parse(&mut spec)?, arguments.needs());
    spec.reject_unknown()?;
    if let Some(path) = arguments.directory.as_ref().filter(|it| it.join("node-1").exists()) {
        return Err(format!("{} has an earlier cluster; name a new one", path.display()).into());
    }
    let binary = milena::binary(arguments.binary.as_deref())?;
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let install = || packages::minio(&TestEnvironment::with_binary(&root, &binary)?);
    let minio = needs.store.then(install).transpose()?;
    let broker = BrokerProgram::Milena { binary };
    enter_namespaces(&topology, &needs)?;
    let scratch = tempfile::Builder::new().prefix("nemesis-").tempdir()?;
    let directory = std::path::absolute(arguments.directory.as_deref().unwrap_or(scratch.path()))?;
    let plan = DeploymentPlan { topology, needs, broker, previous: None, minio, directory };
    let runtime = tokio::runtime::Runtime::new()?;
    let stop = runtime.block_on(async { watch_stop_signals() })?;
    let mut deployment = Deployment::start(&plan, runtime.handle())?;

    let variables = client_variables(&deployment, &plan)?;
    eprintln!("{} is up", arguments.topology);
    variables.iter().for_each(|(name, value)| eprintln!("  {name}={value}"));
    deployment.unavailable.iter().for_each(|part| eprintln!("UNAVAILABLE: {part}"));
    let mut command = arguments.client_command(plan.broker.milena_binary()?, scratch.path())?;
    let has_succeeded = runtime.block_on(run_until(command.envs(variables), stop))?;

    let mut has_lost_nodes = false;
    for members in [&mut deployment.members].into_iter().chain(&mut deployment.mirror) {
        for (id, status) in members.take_exited()? {
            let (cause, output) = (members.describe_exit(id, status), members.log_tail(id));
            eprintln!("node {} has exited: {cause}\n{output}", id.0);
            has_lost_nodes = true;
        }
    }
    Ok(has_succeeded && !has_lost_nodes)
}

impl UpArguments {
    fn needs(&self) -> ClusterNeeds {
        ClusterNeeds {
            settings: self.set.clone(),
            store: self.with.contains(&Service::Store),
            registry: self.with.contains(&Service::Registry),
            zookeeper: self.with.contains(&Service::Zookeeper),
            mirror_nodes: usize::from(self.with.contains(&Service::Mirror)),
            ..ClusterNeeds::default()
        }
    }

    /// Builds the command, with a `PATH` in which `milena` is the binary under test.
    fn client_command(&self, binary: &Path, scratch: &Path) -> RunResult<Command> {
        std::os::unix::fs::symlink(binary, scratch.join("milena"))?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = [scratch.to_owned()].into_iter().chain(std::env::split_paths(&path));
        let shell = std::env::var_os("SHELL").unwrap_or_else(|| "sh".into());
        let (program, words) = self.command.split_first().unwrap_or((&shell, &[]));
        let mut command = with_parent_death_signal(Command::new(program).args(words))?;
        command.env("PATH", std::env::join_paths(path)?);
        Ok(command)
    }
}

/// Writes the clients' files, and returns the variables that lead to them and to the nodes.
fn client_variables(
    deployment: &Deployment,
    plan: &DeploymentPlan,
) -> RunResult<Vec<(&'static str, String)>> {
    let (access, text) = (deployment.access(), |path: &Path| path.display().to_string());
    let librdkafka = access.properties_file().with_extension("librdkafka.conf");
    write_properties(&librdkafka, &access.librdkafka_properties())?;
    let mut variables = vec![
        ("MILENA_BOOTSTRAP", access.bootstrap()),
        ("MILENA_COMMAND_CONFIG", text(&access.properties_file())),
        ("NEMESIS_JAVA_CONFIG", text(&access.properties_file())),
        ("KCAT_CONFIG", text(&librdkafka)),
        ("NEMESIS_DIRECTORY", text(&plan.directory)),
        ("NEMESIS_HTTP", access.http_urls().join(",")),
    ];
    if let Some(credentials) = access.credentials() {
        variables.push(("NEMESIS_CA", text(&credentials.ca_file)));
        variables.push(("NEMESIS_LOGIN", format!("{}:{}", credentials.user, credentials.password)));
    }
    if plan.needs.registry {
        variables.push(("NEMESIS_REGISTRY", access.registry_urls().join(",")));
    }
    if plan.needs.zookeeper {
        variables.push(("NEMESIS_ZOOKEEPER", access.zookeeper_addresses().join(",")));
        if let Some(identity) = access.zookeeper_identity() {
            variables.push(("NEMESIS_ZOOKEEPER_KEY", text(&identity.key)));
            variables.push(("NEMESIS_ZOOKEEPER_CERTIFICATE", text(&identity.certificate)));
        }
    }
    if let Some(mirror) = deployment.mirror_access() {
        variables.push(("NEMESIS_MIRROR", mirror.bootstrap()));
        variables.push(("NEMESIS_MIRROR_CONFIG", text(&mirror.properties_file())));
    }
    Ok(variables)
}

/// From now on, these signals do not end this process, which has to remove its files and cgroups.
fn watch_stop_signals() -> RunResult<[Signal; 3]> {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
    Ok([signal(kinds[0])?, signal(kinds[1])?, signal(kinds[2])?])
}

/// Returns whether a command succeeds before a signal arrives.
async fn run_until(command: &mut Command, stop: [Signal; 3]) -> RunResult<bool> {
    let [mut interrupts, mut terminations, mut hangups] = stop;
    let mut exits = signal(SignalKind::child())?;
    let mut process = BackgroundProcess(command.spawn()?);
    loop {
        if let Some(status) = process.exit_status()? {
            return Ok(status.success());
        }
        tokio::select! {
            _ = exits.recv() => {}
            _ = interrupts.recv() => return Ok(false),
            _ = hangups.recv() => return Ok(false),
            _ = terminations.recv() => return Ok(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_key_is_rejected() {
        assert!(broker_setting("num.partitions=3").is_ok());
        assert!(broker_setting("num.partitons=3").unwrap_err().contains("num.partitions"));
    }
}
