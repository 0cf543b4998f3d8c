//! The life of a cluster: start, seeding, announcement, use and cleanup.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::time::Duration;

use milena_http::{DevControl as _, serve_dev_control};
use milena_reports::dev::cluster::{AdvertisedAddresses, DevCluster, DevNode, NodeState};
use milena_reports::dev::node_channel::encode_line;
use tokio::sync::mpsc;

use super::arguments::Dev;
use super::detached::{self, Detached};
use super::directory::{self, ClusterDirectory};
use super::node::{Launch, LogOptions};
use super::ports::{ClusterPorts, NodePorts};
use super::security::ClientSecurity;
use super::supervisor::Supervisor;
use super::{announcement, command, forwarder, lifetime, proxy, seeding, settings};
use crate::connect::block_on;
use crate::lock::signals::{Signals, signal_exit_code};
use crate::output::{CliError, CliResult, print_failure, print_stderr};

const START_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_UNPRINTED_FAILURES: usize = 64;

/// Runs `milena dev`, and returns its exit code.
pub fn run(arguments: &Dev, log: &LogOptions) -> CliResult<u8> {
    if let Some(url) = &arguments.stop {
        return detached::stop(url.as_deref()).map(|()| 0);
    }
    settings::check_overrides(&arguments.set)?;
    if !arguments.detach {
        return run_cluster(arguments, log, None);
    }
    match Detached::enter()? {
        Some(detached) => run_cluster(arguments, log, Some(&detached)),
        None => detached::start(arguments.json),
    }
}

fn run_cluster(arguments: &Dev, log: &LogOptions, detached: Option<&Detached>) -> CliResult<u8> {
    let (parent, is_attached) = (parent_id(), detached.is_none());
    let mut directory = match &arguments.data {
        Some(path) => ClusterDirectory::open(path, arguments.nodes)?,
        None => ClusterDirectory::temporary(arguments.nodes)?,
    };
    let security =
        ClientSecurity { protocol: arguments.security_protocol, directory: directory.path.clone() };
    block_on(async {
        let signals = Signals::listen()?;
        let ports = ClusterPorts::bind(arguments, directory.identity.nodes)?;
        let cluster = describe(arguments, &ports, &security);
        let ClusterPorts { nodes, registry, console, control, reserved: _reserved } = ports;
        let launch = |node| Launch {
            settings: settings::of_node(node, &nodes, &directory, &security, arguments),
            control_url: cluster.control_url.clone(),
            log: log.clone(),
        };
        let launches = nodes.iter().map(launch).collect();
        let (sender, failures) = mpsc::channel(MAX_UNPRINTED_FAILURES);
        let supervisor = Supervisor::new(cluster.clone(), launches, &directory, sender)?;
        for listener in control.listeners {
            serve_dev_control(listener, supervisor.clone());
        }
        for listener in registry.listeners {
            let targets = nodes.iter().map(|node| node.registry).collect();
            forwarder::spawn(listener, targets, supervisor.clone());
        }
        for listener in console.listeners {
            let targets = nodes.iter().map(|node| node.http).collect();
            forwarder::spawn(listener, targets, supervisor.clone());
        }
        let has_command = !arguments.command.is_empty();
        let work = async {
            directory::remove_abandoned();
            // Not earlier, because only the nodes' processes remove it after a SIGKILL.
            if directory.is_temporary {
                directory.create_temporary()?;
            }
            let host = cluster.advertised.as_ref().map(|it| it.host.as_str());
            security.write_files(&cluster.bootstrap_servers, host)?;
            start_and_use(arguments, &supervisor, &nodes, detached, signals, failures).await
        };
        let result = tokio::select! {
            result = work => result,
            () = lifetime::parent_exit(parent), if is_attached => Ok(u8::from(has_command)),
        };
        supervisor.stop(directory)?;
        if is_attached && !arguments.json && parent_id() != parent {
            print_failure("stopped with the parent process; with --detach it would keep running");
        }
        result
    })
}

fn describe(arguments: &Dev, ports: &ClusterPorts, security: &ClientSecurity) -> DevCluster {
    let local = proxy::url_host();
    let url = |host: &str, port: u16| format!("http://{host}:{port}");
    let console_url = |host: &str| url(host, ports.console.port) + "/console";
    let node = |node: &NodePorts| DevNode {
        id: node.id,
        state: NodeState::Stopped,
        pid: None,
        address: node.clients.to_string(),
        http_url: url(local, node.http.port()),
        schema_registry_url: url(local, node.registry.port()),
    };
    let nodes: Vec<DevNode> = ports.nodes.iter().map(node).collect();
    let advertised = arguments.advertise.as_ref().map(|(host, _)| {
        let named = |address: SocketAddr| format!("{host}:{}", address.port());
        let brokers: Vec<_> =
            ports.nodes.iter().filter_map(|it| it.advertised).map(named).collect();
        AdvertisedAddresses {
            host: host.clone(),
            bootstrap_servers: brokers.join(","),
            schema_registry_url: url(host, ports.registry.port),
            console_url: console_url(host),
            control_url: url(host, ports.control.port),
        }
    });
    let addresses: Vec<_> = nodes.iter().map(|node| node.address.as_str()).collect();
    DevCluster {
        bootstrap_servers: addresses.join(","),
        schema_registry_url: url(local, ports.registry.port),
        console_url: console_url(local),
        control_url: url(local, ports.control.port),
        directory: security.directory.display().to_string(),
        nodes,
        advertised,
        client_properties: security.client_properties(),
        client_config: security.client_config(),
    }
}

async fn start_and_use(
    arguments: &Dev,
    supervisor: &Supervisor,
    nodes: &[NodePorts],
    detached: Option<&Detached>,
    mut signals: Signals,
    mut failures: mpsc::Receiver<String>,
) -> CliResult<u8> {
    let has_command = !arguments.command.is_empty();
    let start = async {
        supervisor.start().await?;
        let addresses: Vec<_> = nodes.iter().map(|node| node.internal.to_string()).collect();
        seeding::seed(arguments, &addresses, Path::new(&supervisor.describe().directory)).await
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
    if let Some(detached) = detached {
        detached.register(&cluster)?;
    }
    announce(arguments, &cluster)
        .map_err(|error| CliError::Cannot(format!("cannot print the addresses: {error}")))?;
    if has_command {
        return command::run(&arguments.command, &cluster, &mut signals).await;
    }
    let released = async {
        match detached {
            Some(detached) => detached.stopped().await,
            None if arguments.json => lifetime::input_end().await?,
            None => std::future::pending().await,
        }
        io::Result::Ok(())
    };
    tokio::select! {
        _ = signals.next() => {}
        result = released => result?,
    }
    Ok(0)
}

fn announce(arguments: &Dev, cluster: &DevCluster) -> io::Result<()> {
    if arguments.json || arguments.detach {
        return io::stdout().write_all(encode_line(cluster).as_bytes());
    }
    if !arguments.command.is_empty() {
        let DevCluster { bootstrap_servers, console_url, .. } = cluster;
        print_stderr(format_args!("milena: ready at {bootstrap_servers}, console {console_url}"));
        return Ok(());
    }
    io::stdout().write_all(announcement::banner(cluster, arguments.data.is_some()).as_bytes())
}
