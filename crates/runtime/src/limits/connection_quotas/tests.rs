use std::net::Ipv4Addr;

use futures_util::FutureExt;

use super::*;

const ONE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const OTHER: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

fn allowed(count: usize, per_address: usize) -> ConnectionLimits {
    ConnectionLimits {
        all: ConnectionCap { count, ..ConnectionCap::UNLIMITED },
        count_is_set_by: "max.connections",
        descriptors: usize::MAX,
        by_listener: HashMap::new(),
        per_address,
        by_address: HashMap::new(),
    }
}

/// Enters as a client.
async fn enter(
    connections: &Arc<ConnectionQuotas>,
    address: IpAddr,
) -> Result<ConnectionPermit, TooManyConnections> {
    connections.enter(&"CLIENTS".into(), address, false).await
}

/// A connection that is admitted at once.
fn taken(connections: &Arc<ConnectionQuotas>) -> ConnectionPermit {
    enter(connections, ONE).now_or_never().expect("room").expect("one of few")
}

/// One client cannot take all connections, and closed connections stop counting.
#[tokio::test]
async fn an_address_has_a_limit() {
    let connections = ConnectionQuotas::new(allowed(10, 1));
    let first = enter(&connections, ONE).await.unwrap();
    assert_eq!(enter(&connections, ONE).await.unwrap_err(), TooManyConnections);
    let _other = enter(&connections, OTHER).await.unwrap();
    drop(first);
    assert!(enter(&connections, ONE).await.is_ok());
}

#[tokio::test]
async fn no_connection_is_closed_for_a_rejected_client() {
    let connections = ConnectionQuotas::new(allowed(1, 1));
    let first = taken(&connections);
    let silence = first.mark_idle(ConnectionPriority::Client);
    assert_eq!(enter(&connections, ONE).await.unwrap_err(), TooManyConnections);
    assert!(!silence.is_notified());
}

#[tokio::test]
async fn new_clients_wait_for_capacity_or_for_a_higher_limit() {
    let connections = ConnectionQuotas::new(allowed(1, 10));
    let first = taken(&connections);
    let entering = enter(&connections, OTHER);
    let (second, ()) = tokio::join!(entering, async { drop(first) });
    let (third, ()) = tokio::join!(enter(&connections, OTHER), async {
        connections.allow(allowed(2, 10));
    });
    assert!(second.is_ok() && third.is_ok());
}

/// Each new client evicts exactly one connection, and never a busy one.
#[tokio::test(start_paused = true)]
async fn unauthenticated_clients_are_closed_first_then_the_longest_idle() {
    let connections = ConnectionQuotas::new(allowed(4, 10));
    let places: Vec<ConnectionPermit> = (0..4).map(|_| taken(&connections)).collect();
    let standings = [
        ConnectionPriority::Node,
        ConnectionPriority::Client,
        ConnectionPriority::Client,
        ConnectionPriority::Unidentified,
    ];
    let mut silences = Vec::new();
    for (place, standing) in places.iter().zip(standings) {
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        silences.push(place.mark_idle(standing));
    }
    let reported = |silences: &[IdleGuard<'_>]| -> Vec<bool> {
        silences.iter().map(IdleGuard::is_notified).collect()
    };
    let mut first = Box::pin(enter(&connections, OTHER));
    assert!(first.as_mut().now_or_never().is_none());
    assert_eq!(reported(&silences), [false, false, false, true]);
    silences[3].reported().await;
    let mut second = Box::pin(enter(&connections, OTHER));
    assert!(second.as_mut().now_or_never().is_none());
    assert_eq!(reported(&silences), [false, true, false, true]);
    // A client that sends a request again is not idle.
    drop(silences.remove(2));
    let mut third = Box::pin(enter(&connections, OTHER));
    assert!(third.as_mut().now_or_never().is_none());
    assert_eq!(reported(&silences), [false, true, true]);
}

#[tokio::test]
async fn a_client_that_gave_up_needs_no_capacity() {
    let connections = ConnectionQuotas::new(allowed(1, 10));
    let first = taken(&connections);
    assert!(enter(&connections, OTHER).now_or_never().is_none());
    assert!(!first.mark_idle(ConnectionPriority::Unidentified).is_notified());
}

/// Clients must not be able to lock the cluster's nodes out.
#[tokio::test]
async fn protected_listeners_admit_every_connection() {
    let connections = ConnectionQuotas::new(allowed(1, 10));
    let first = taken(&connections);
    let silence = first.mark_idle(ConnectionPriority::Client);
    let node =
        connections.enter(&"NODES".into(), OTHER, true).now_or_never().expect("room for a node");
    assert!(node.is_ok() && silence.is_notified());
}

/// One listener cannot take all slots, and its limit does not close other listeners' connections.
#[tokio::test]
async fn a_listener_has_a_limit() {
    let mut limits = allowed(10, 10);
    limits
        .by_listener
        .insert("CLIENTS".to_owned(), ConnectionCap { count: 1, ..ConnectionCap::UNLIMITED });
    let connections = ConnectionQuotas::new(limits);
    let other = connections.enter(&"OTHERS".into(), ONE, false).await.unwrap();
    let first = taken(&connections);
    let (silence, silence_of_other) = (
        first.mark_idle(ConnectionPriority::Client),
        other.mark_idle(ConnectionPriority::Unidentified),
    );
    let mut second = Box::pin(enter(&connections, OTHER));
    assert!(second.as_mut().now_or_never().is_none());
    assert!(silence.is_notified() && !silence_of_other.is_notified());
    drop(silence);
    drop(first);
    assert!(second.await.is_ok());
}

#[tokio::test]
async fn an_address_can_have_a_limit_of_its_own() {
    let mut limits = allowed(10, 0);
    limits.by_address.insert(ONE, 1);
    let connections = ConnectionQuotas::new(limits);
    let _first = taken(&connections);
    assert_eq!(enter(&connections, ONE).await.unwrap_err(), TooManyConnections);
    assert_eq!(enter(&connections, OTHER).await.unwrap_err(), TooManyConnections);
}

/// The rate limit delays new clients, and raising it releases them.
#[tokio::test(start_paused = true)]
async fn new_connections_wait_for_the_rate() {
    let mut limits = allowed(100, 100);
    limits.all.per_second = 1;
    let connections = ConnectionQuotas::new(limits);
    let _burst: Vec<ConnectionPermit> = (0..10).map(|_| taken(&connections)).collect();
    let began_at = Instant::now();
    let _next = enter(&connections, ONE).await.unwrap();
    assert!(began_at.elapsed() >= Duration::from_millis(990));
    let began_at = Instant::now();
    let (raised, ()) = tokio::join!(enter(&connections, ONE), async {
        connections.allow(allowed(100, 100));
    });
    assert!(raised.is_ok() && began_at.elapsed() < Duration::from_millis(10));
}

#[tokio::test]
async fn a_lowered_limit_closes_connections_that_become_idle() {
    let connections = ConnectionQuotas::new(allowed(2, 10));
    let (first, second) = (taken(&connections), taken(&connections));
    let silence = first.mark_idle(ConnectionPriority::Client);
    connections.allow(allowed(1, 10));
    assert!(silence.is_notified());
    assert!(!second.mark_idle(ConnectionPriority::Client).is_notified());
}

/// A connection can finish its admission just as it is evicted, and become idle again.
#[tokio::test]
async fn a_connection_that_is_evicted_twice_frees_one_slot() {
    let connections = ConnectionQuotas::new(allowed(3, 10));
    let [first, second, _busy] = [(); 3].map(|()| taken(&connections));
    connections.allow(allowed(1, 10));
    drop(first.mark_idle(ConnectionPriority::Unidentified));
    drop(first.mark_idle(ConnectionPriority::Client));
    assert!(second.mark_idle(ConnectionPriority::Client).is_notified());
}

#[tokio::test]
async fn a_node_passes_the_limits_and_is_never_evicted() {
    let connections = ConnectionQuotas::new(allowed(1, 1));
    let (listener, client) = (Arc::<str>::from("CLIENTS"), taken(&connections));
    assert!(connections.try_enter(&listener, ONE, false).is_none());
    let node = connections.enter_as_node(&listener, ONE, 1).unwrap();
    assert!(!node.mark_idle(ConnectionPriority::Client).is_notified());
    assert!(!is_evicted(&client));
}

#[tokio::test]
async fn one_address_cannot_take_the_room_of_nodes() {
    let connections = ConnectionQuotas::new(ConnectionLimits { descriptors: 3, ..allowed(1, 1) });
    let enter = |address| connections.enter_as_node(&"CLIENTS".into(), address, 10);
    let held = [ONE; 3].map(|address| enter(address).unwrap());
    assert!(enter(ONE).is_none());
    assert!(enter(OTHER).is_some());
    assert_eq!(held.each_ref().map(is_evicted), [false, false, true]);
}

#[tokio::test]
async fn each_address_has_a_bounded_reserve() {
    let connections = ConnectionQuotas::new(allowed(10, 10));
    let enter = |address| connections.enter_as_node(&"CLIENTS".into(), address, 1);
    let first = enter(ONE).unwrap();
    assert!(first.try_mark_as_node(1));
    assert!(enter(ONE).is_none());
    assert!(!taken(&connections).try_mark_as_node(1));
    assert!(enter(OTHER).is_some());
    drop(first);
    assert!(enter(ONE).is_some());
}

fn is_evicted(permit: &ConnectionPermit) -> bool {
    permit.unless_evicted(std::future::pending::<()>()).now_or_never().is_some()
}

#[tokio::test]
async fn busy_clients_yield_their_descriptors_to_nodes_and_logs() {
    let limits = |descriptors| ConnectionLimits { descriptors, ..allowed(10, 10) };
    let connections = ConnectionQuotas::new(limits(4));
    let permits = [(); 4].map(|()| taken(&connections));
    assert!(connections.try_enter(&"NODES".into(), ONE, true).is_none());
    assert!(permits[0].try_mark_as_node(1));
    assert_eq!(permits.each_ref().map(is_evicted), [false, true, false, false]);
    connections.allow(limits(3));
    assert_eq!(permits.each_ref().map(is_evicted), [false, true, true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_reached_limit_is_reported_for_a_while() {
    let connections = ConnectionQuotas::new(allowed(1, 10));
    let _first = taken(&connections);
    assert_eq!(connections.reached_limit(), None);
    assert!(enter(&connections, OTHER).now_or_never().is_none());
    assert_eq!(connections.reached_limit(), Some("max.connections"));
    tokio::time::advance(REPORTED_FOR).await;
    assert_eq!(connections.reached_limit(), None);
}

#[tokio::test(start_paused = true)]
async fn a_provisional_slot_is_revoked_only_after_its_lease() {
    let (slots, lease) = (ProvisionalSlots::new(2), Duration::from_secs(1));
    let (long, short) = (slots.lease(2 * lease).await, slots.lease(lease).await);
    let began_at = Instant::now();
    let (_third, ()) = tokio::join!(slots.lease(lease), async move {
        short.revoked().await;
        drop(short);
    });
    assert!(began_at.elapsed() >= lease);
    assert!(long.revoked().now_or_never().is_none());
}
