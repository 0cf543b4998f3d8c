//! Acts on the holds that the active controller reports. Both tasks sleep while there is none.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::liveness::{
    ClientRedirect, ClientService, DiskCondition, DiskHold, NetworkHold, NetworkRedirect,
    worst_condition,
};
use milena_protocol::ids::Offset;
use milena_runtime::system::clock::SteadyClock;
use milena_runtime::system::{blocking, tasks};
use tokio::time::sleep;

use super::monitor::{check_peers, other_brokers};
use crate::broker::Broker;

const REDIRECT_INTERVAL: Duration = Duration::from_millis(50);
/// A write that has waited this long on a demoted broker counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(300);
/// How often the hold is repeated, for partitions that were locked or not led yet.
const EXCLUSION_INTERVAL: Duration = Duration::from_secs(1);

/// Drives [`ClientRedirect`] and [`NetworkRedirect`] while this broker is held.
pub async fn redirect_clients(broker: Arc<Broker>) {
    let (disks, requests) = (broker.controllers.local.disks(), &broker.diagnostics.requests);
    let (clock, mut changes) = (SteadyClock::default(), disks.hold.subscribe());
    let (mut redirect, mut announced) = (ClientRedirect::default(), Offset::NONE);
    let network = broker.controllers.local.network();
    let (mut network_redirect, mut network_changes) =
        (NetworkRedirect::default(), network.holds.subscribe());
    loop {
        let hold = disks.hold_of(broker.node_id);
        if let Some(hold) = hold.as_ref().filter(|hold| hold.demotion_offset > announced) {
            announced = hold.demotion_offset;
            if worst_condition(&hold.directories) > Some(DiskCondition::Recovering) {
                warn!("demoted: partitions continue without this broker's degraded disk");
            }
            // This makes them send a heartbeat, whose response has the hold.
            let connections = Arc::new(broker.peers.questions.apart());
            tasks::spawn(check_peers(connections, other_brokers(&broker)));
        }
        let applied = broker.metadata.image().offset();
        let (service, closes_blocked) = redirect.step(clock.now(), hold.as_ref(), applied);
        let blame = network.hold_of(broker.node_id).filter(|it| it.blames(broker.node_id));
        let (network_service, closes_all) = match &blame {
            Some(hold) => network_redirect.step(clock.now(), &|| still_leads(&broker, hold)),
            None => {
                network_redirect = NetworkRedirect::default();
                (ClientService::Full, false)
            }
        };
        let service = service.max(network_service);
        if service != broker.readiness.client_service() {
            broker.readiness.set_client_service(service);
            if service == ClientService::Full {
                info!("this broker serves all clients again");
            } else {
                warn!("this broker cannot apply metadata, so it sends its clients to others");
                requests.disconnect_clients(None);
            }
        }
        if closes_all {
            requests.disconnect_clients(None);
        } else if closes_blocked {
            requests.disconnect_clients(Some(BLOCKED_AFTER));
        }
        tokio::select! {
            biased;
            _ = changes.changed() => {}
            _ = network_changes.changed() => {}
            () = sleep(REDIRECT_INTERVAL), if hold.is_some() || blame.is_some() => {}
        }
    }
}

fn still_leads(broker: &Broker, hold: &NetworkHold) -> bool {
    let image = broker.metadata.image_owned();
    image.topics().any(|topic| topic.partitions().any(|(_, it)| hold.moves_leader(it)))
}

/// Passes other brokers' holds on to the partitions that this one leads. Their high watermarks
/// would otherwise wait for it whenever it is about to catch up.
pub async fn exclude_held_followers(broker: Arc<Broker>) {
    let mut changes = broker.controllers.local.disks().hold.subscribe();
    let mut network_changes = broker.controllers.local.network().holds.subscribe();
    let mut is_excluding = false;
    loop {
        let hold = changes.borrow_and_update().clone().filter(|it| it.broker != broker.node_id);
        let offset = broker.metadata.image().offset();
        let mut network = network_changes.borrow_and_update().clone();
        network.retain(|it| it.broker != broker.node_id);
        let has_hold = hold.is_some() || !network.is_empty();
        if is_excluding || has_hold {
            let broker = broker.clone();
            let exclude = move || !notify_leaders(&broker, hold.as_ref(), &network) || has_hold;
            is_excluding = blocking::spawn(exclude).await.unwrap_or(false);
        }
        tokio::select! {
            biased;
            _ = changes.changed() => {}
            _ = network_changes.changed() => {}
            () = broker.metadata.until(|image| image.offset() != offset), if is_excluding => {}
            () = sleep(EXCLUSION_INTERVAL), if is_excluding => {}
        }
    }
}

/// Returns whether it has reached all partitions.
fn notify_leaders(broker: &Broker, hold: Option<&DiskHold>, network: &[NetworkHold]) -> bool {
    let (image, mut is_complete) = (broker.metadata.image_owned(), true);
    for partition in broker.replicas.all().iter() {
        let known = image.partition(partition.topic_id(), partition.index());
        if let Some(known) = known.filter(|known| known.leader == broker.node_id) {
            let by_disk = hold.and_then(|it| it.replica_of(&image, known));
            let held =
                by_disk.into_iter().chain(network.iter().filter_map(|it| it.replica_of(known)));
            // A hold matters to the leader only once its replica has left the ISR.
            let held = held.min_by_key(|it| (known.isr.contains(&it.broker), !it.is_hung));
            is_complete &= partition.hold_follower(held);
        }
    }
    is_complete
}
