//! Runs a scripted scenario, whose client also controls the simulated machines.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use milena_brokers::faults::FaultInjector;
use milena_brokers::history::RunHistory;
use milena_brokers::host::{ClusterSetup, PORT, SimulatedHost, name};
use milena_brokers::panics;
use milena_brokers::plan::{Fault, Mount, PowerCut};
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_storage::WriteOptions;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use turmoil::{Builder, Sim};

pub const POLL_PAUSE: Duration = Duration::from_millis(10);
/// In virtual time.
const TIMEOUT: Duration = Duration::from_secs(120);
const STACK_BYTES: usize = 16 << 20;

type HostAction = Box<dyn FnOnce(&mut Sim<'static>, &mut FaultInjector)>;

/// The machines of a simulation, as its client controls them.
#[derive(Clone, Default)]
pub struct Machines(Rc<RefCell<Vec<HostAction>>>);

impl Machines {
    /// Runs a scenario against clusters with these hosts.
    pub fn simulate(clusters: &[Range<usize>], scenario: impl AsyncFnOnce(Self) + Send + 'static) {
        Self::simulate_with(clusters, |_| {}, scenario);
    }

    /// As [`Self::simulate`], with changes to the setup of each cluster.
    pub fn simulate_with(
        clusters: &[Range<usize>],
        adjust: fn(&mut ClusterSetup),
        scenario: impl AsyncFnOnce(Self) + Send + 'static,
    ) {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            thread.spawn_scoped(scope, || Self::default().run(clusters, adjust, scenario)).unwrap();
        });
    }

    fn run(
        self,
        clusters: &[Range<usize>],
        adjust: fn(&mut ClusterSetup),
        scenario: impl AsyncFnOnce(Self) + 'static,
    ) {
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let mut sim = Builder::new()
            .tick_duration(Duration::from_millis(2))
            .simulation_duration(TIMEOUT * 5)
            .min_message_latency(Duration::ZERO)
            .max_message_latency(Duration::ZERO)
            .tcp_capacity(1 << 14)
            .build();
        let (mut hosts, history) = (Vec::new(), RunHistory::default());
        for cluster in clusters {
            let writes = WriteOptions { buffer_bytes: 0, ..WriteOptions::default() };
            let settings = vec!["share.coordinator.state.topic.num.partitions=1".to_owned()];
            let mut setup = ClusterSetup::new(cluster.len(), writes, settings);
            (setup.first_host, setup.seed) = (cluster.start, cluster.start as u64);
            adjust(&mut setup);
            let host = |node| SimulatedHost::new(&mut sim, root.path(), node, &setup, &history);
            hosts.extend((0..cluster.len()).map(host).map(Result::unwrap));
        }
        let machines = self.clone();
        sim.client("client", async move {
            scenario(machines).await;
            Ok(())
        });
        let mut injector = FaultInjector::new(hosts, vec!["client".to_owned()]);
        panics::watch();
        loop {
            let stepped = sim.step();
            assert_eq!(panics::first(), None);
            if stepped.unwrap() {
                return;
            }
            self.0.take().into_iter().for_each(|action| action(&mut sim, &mut injector));
            injector.deliver_new_connections(&sim);
        }
    }

    pub async fn with_each<T: 'static>(
        &self,
        hosts: Range<usize>,
        action: impl Fn(&mut SimulatedHost, &mut Sim<'static>) -> T + 'static,
    ) -> Vec<T> {
        let (done, results) = oneshot::channel();
        self.0.borrow_mut().push(Box::new(move |sim, all| {
            let _ = done.send(all.hosts[hosts].iter_mut().map(|host| action(host, sim)).collect());
        }));
        results.await.unwrap()
    }

    pub async fn inflict(&self, fault: Fault) {
        let (done, result) = oneshot::channel();
        self.0.borrow_mut().push(Box::new(move |sim, all| {
            let _ = done.send(all.inflict(sim, fault));
        }));
        result.await.unwrap().unwrap();
    }

    pub async fn cut_power(&self, hosts: Range<usize>) {
        self.with_each(hosts, |host, sim| host.cut_power(sim, PowerCut::LosesUnsynced).unwrap())
            .await;
    }

    pub async fn start(&self, hosts: Range<usize>) {
        self.with_each(hosts, |host, sim| host.start(sim, Mount::Same).unwrap()).await;
    }

    /// Waits until a host has just synced its directories.
    pub async fn await_periodic_sync(&self, host: usize) {
        let started_at = self.with_each(host..host + 1, |host, _| host.status().started_at).await;
        let phase = (turmoil::sim_elapsed().unwrap() - started_at[0]).subsec_millis();
        sleep(Duration::from_millis(u64::from(1_050 - phase))).await;
    }

    /// Cuts the power of a whole cluster, starts it, and returns a new client.
    pub async fn power_cycle(&self, hosts: Range<usize>) -> Admin {
        self.cut_power(hosts.clone()).await;
        self.start(hosts.clone()).await;
        connect(hosts).await
    }
}

pub async fn until<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out: {what}");
        sleep(POLL_PAUSE).await;
    }
}

/// Connects once all brokers are unfenced.
pub async fn connect(hosts: Range<usize>) -> Admin {
    until("the cluster serves", async || {
        let mut options = ClientOptions::new(&servers(hosts.clone()));
        options.connection.connect_timeout = Duration::from_secs(1);
        options.connection.request_timeout = Duration::from_secs(4);
        let client = Client::connect(options).await.ok()?;
        (client.metadata().brokers.len() == hosts.len()).then(|| Admin::new(client))
    })
    .await
}

pub fn servers(hosts: Range<usize>) -> String {
    hosts.map(|host| format!("{}:{PORT}", name(host))).collect::<Vec<_>>().join(",")
}
