//! The life of a cluster: start, seeding, announcement, use and cleanup.

use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use milena_http::{DevControl as _, serve_dev_control};
use milena_reports::dev::cluster::{DevCluster, DevNode};
use milena_reports::dev::node_channel::encode_line;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::arguments::Dev;
use super::directory::{self, ClusterDirectory};
use super::node::{Launch, LogOptions};
use super::settings::{self, ReservedPorts};
use super::supervisor::Supervisor;
use super::{command, lifetime, seeding};
use crate::connect::block_on;
use crate::lock::signals::{Signals, signal_exit_code};
use crate::output::{CliError, CliResult, counted, print_failure, print_stderr};

const START_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_UNPRINTED_FAILURES: usize = 64;

/// Runs `milena dev`, and returns its exit code.
pub fn run(arguments: &Dev, log: &LogOptions) -> CliResult<u8> {
    let parent = std::os::unix::process::parent_id();
    settings::check_overrides(&arguments.set)?;
    let mut directory = match &arguments.data {
        Some(path) => ClusterDirectory::open(path, arguments.nodes)?,
        None => ClusterDirectory::temporary(arguments.nodes)?,
    };
    block_on(async {
        let signals = Signals::listen()?;
        let mut ports = ReservedPorts::default();
        let nodes = ports.reserve_nodes(directory.identity.nodes, arguments.port)?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let control_url = format!("http://{}", listener.local_addr()?);
        let launch = |node| Launch {
            settings: settings::of_node(node, &nodes, &directory, &arguments.set),
            control_url: control_url.clone(),
            log: log.clone(),
        };
        let launches = nodes.iter().map(launch).collect();
        let (sender, failures) = mpsc::channel(MAX_UNPRINTED_FAILURES);
        let cluster = describe(nodes, control_url, &directory);
        let supervisor = Supervisor::new(cluster, launches, &directory, sender)?;
        serve_dev_control(listener, supervisor.clone());
        let has_command = !arguments.command.is_empty();
        let work = async {
            directory::remove_abandoned();
            // Not earlier, because only the nodes' processes remove it after a SIGKILL.
            if directory.is_temporary {
                directory.create_temporary()?;
            }
            start_and_use(arguments, &supervisor, signals, failures).await
        };
        let result = tokio::select! {
            result = work => result,
            () = lifetime::parent_exit(parent) => Ok(u8::from(has_command)),
        };
        supervisor.stop(directory)?;
        if !arguments.json && std::os::unix::process::parent_id() != parent {
            print_failure("stopped with the parent process; `milena serve` would keep running");
        }
        result
    })
}

fn describe(nodes: Vec<DevNode>, control_url: String, directory: &ClusterDirectory) -> DevCluster {
    let addresses: Vec<_> = nodes.iter().map(|node| node.address.as_str()).collect();
    DevCluster {
        bootstrap_servers: addresses.join(","),
        schema_registry_url: nodes[0].schema_registry_url.clone(),
        console_url: format!("{}/console", nodes[0].http_url),
        control_url,
        directory: directory.path.display().to_string(),
        nodes,
    }
}

async fn start_and_use(
    arguments: &Dev,
    supervisor: &Supervisor,
    mut signals: Signals,
    mut failures: mpsc::Receiver<String>,
) -> CliResult<u8> {
    let has_command = !arguments.command.is_empty();
    let start = async {
        supervisor.start().await?;
        seeding::seed(arguments, &supervisor.describe()).await
    };
    let too_slow = |_| {
        CliError::Cannot(format!(
            "the cluster is not ready after {START_TIMEOUT:?}; add --log-level info to see why"
        ))
    };
    tokio::select! {
        started = tokio::time::timeout(START_TIMEOUT, start) => started.map_err(too_slow)??,
        Some(failure) = failures.recv() => return Err(CliError::Cannot(failure)),
        // A command that has not run must not look successful.
        signal = signals.next() => {
            return Ok(if has_command { signal_exit_code(signal.as_raw()) } else { 0 });
        }
    }
    // On a thread, because standard error may be a full pipe.
    std::thread::Builder::new().spawn(move || {
        while let Some(failure) = failures.blocking_recv() {
            print_failure(failure);
        }
    })?;
    let cluster = supervisor.describe();
    announce(arguments, &cluster)
        .map_err(|error| CliError::Cannot(format!("cannot print the addresses: {error}")))?;
    if has_command {
        return command::run(&arguments.command, &cluster, &mut signals).await;
    }
    tokio::select! {
        _ = signals.next() => {}
        ended = lifetime::input_end(), if arguments.json => ended?,
    }
    Ok(0)
}

fn announce(arguments: &Dev, cluster: &DevCluster) -> io::Result<()> {
    if arguments.json {
        return io::stdout().write_all(encode_line(cluster).as_bytes());
    }
    let DevCluster { bootstrap_servers, console_url, control_url, directory, .. } = cluster;
    if !arguments.command.is_empty() {
        print_stderr(format_args!("milena: ready at {bootstrap_servers}, console {console_url}"));
        return Ok(());
    }
    let (nodes, registry) = (counted(cluster.nodes.len(), "node"), &cluster.schema_registry_url);
    let fate = if arguments.data.is_some() { "kept" } else { "removed on exit" };
    writeln!(
        io::stdout(),
        "Milena is ready, with {nodes}. Press Ctrl-C to stop.

  Kafka            {bootstrap_servers}
  Schema registry  {registry}
  Console          {console_url}
  Faults           {control_url}
  Data             {directory} ({fate})

For commands in another terminal:
  export MILENA_BOOTSTRAP={bootstrap_servers} MILENA_CONTROL_URL={control_url}"
    )
}
