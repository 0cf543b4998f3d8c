use std::net::{Ipv4Addr, SocketAddr};

use milena_cluster::configs::StaticValues;
use milena_cluster::metadata::delta::MetadataDelta;
use milena_protocol::api::ApiKey;
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, NodeId};
use milena_protocol::metadata_record::{ClientQuotaEntity, ClientQuotaRecord, MetadataRecord};

use super::*;
use crate::request::{ConnectionPeer, ListenerScope};
use crate::security::Principal;

/// A quota of one entity: its types with their names, none for the default.
type QuotaOf<'a> = (&'a [(&'a str, Option<&'a str>)], &'a str, f64);

fn image(quotas: &[QuotaOf<'_>]) -> MetadataImage {
    let mut delta = MetadataDelta::new(&MetadataImage::default());
    for (entity, key, value) in quotas {
        let entity = entity.iter().map(|(entity_type, name)| ClientQuotaEntity {
            entity_type: (*entity_type).into(),
            entity_name: name.map(Text::from),
        });
        let record = ClientQuotaRecord {
            entity: entity.collect(),
            key: (*key).into(),
            value: *value,
            remove: false,
        };
        let offset = delta.image().offset().plus(1);
        delta.replay(offset, LeaderEpoch(1), &MetadataRecord::from(record)).unwrap();
    }
    delta.finish().0
}

fn meters(quotas: &[QuotaOf<'_>]) -> Arc<QuotaMeters> {
    let (static_values, none) = (StaticValues::default(), MetadataImage::default());
    let node = NodeId(1);
    let meters =
        QuotaMeters::new(&ConfigResolver { node, static_values: &static_values, image: &none });
    meters.follow(&image(quotas));
    Arc::new(meters)
}

fn request(user: &str, client_id: &str) -> RequestContext {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9092));
    let mut peer =
        ConnectionPeer::anonymous("PLAINTEXT".into(), ListenerScope::Brokers, address, address);
    peer.requester.principal = Principal::user(user);
    RequestContext {
        peer: Arc::new(peer),
        api: ApiKey::Produce,
        version: 0,
        correlation_id: 0,
        client_id: client_id.into(),
        received_at: std::time::Instant::now(),
        frame_bytes: 0,
    }
}

fn charge_ms(meters: &Arc<QuotaMeters>, user: &str, client_id: &str, bytes: f64) -> u128 {
    let quota = meters.find(QuotaKind::Produce, &request(user, client_id)).unwrap();
    quota.charge(bytes).as_millis()
}

/// A quota is shared across a client's connections, but not with unrelated clients.
#[tokio::test(start_paused = true)]
async fn clients_share_a_meter_as_the_level_says() {
    let meters = meters(&[
        (&[("user", Some("ann"))], "producer_byte_rate", 100.0),
        (&[("client-id", None)], "producer_byte_rate", 100.0),
    ]);
    // Ten seconds of the quota are free.
    assert_eq!(charge_ms(&meters, "ann", "one", 1_000.0), 0);
    assert_eq!(charge_ms(&meters, "ann", "two", 50.0), 500);
    assert_eq!(charge_ms(&meters, "bob", "one", 1_000.0), 0);
    assert_eq!(charge_ms(&meters, "carl", "one", 100.0), 1_000);
    assert_eq!(charge_ms(&meters, "carl", "two", 100.0), 0);
    assert!(meters.find(QuotaKind::Fetch, &request("ann", "one")).is_none());
    tokio::time::advance(Duration::from_secs(1)).await;
    let quota = meters.find(QuotaKind::Produce, &request("ann", "three")).unwrap();
    assert_eq!(quota.wait(), Duration::ZERO);
}

/// Raising a quota releases a heavily throttled client immediately.
#[tokio::test(start_paused = true)]
async fn another_limit_counts_at_once() {
    let entity: &[_] = &[("user", Some("ann"))];
    let meters = meters(&[(entity, "producer_byte_rate", 1.0)]);
    assert_eq!(charge_ms(&meters, "ann", "", 10_010.0), 10_000_000);
    meters.follow(&image(&[(entity, "producer_byte_rate", 1e6)]));
    assert_eq!(charge_ms(&meters, "ann", "", 10_010.0), 0);
    meters.follow(&image(&[]));
    assert!(meters.find(QuotaKind::Produce, &request("ann", "")).is_none());
}

/// Inventing client ids neither exhausts memory nor escapes the quota.
#[tokio::test(start_paused = true)]
async fn invented_client_ids_are_bounded() {
    let meters = meters(&[(&[("client-id", None)], "producer_byte_rate", 1.0)]);
    for number in 0..MAX_METERS + 9 {
        assert_eq!(charge_ms(&meters, "u", &number.to_string(), 1.0), 0);
    }
    assert_eq!(meters.table.read().meters.len(), MAX_METERS + 1);
    assert_eq!(charge_ms(&meters, "u", "late", 2.0), 1_000);
    assert_eq!(charge_ms(&meters, "u", "later", 1.0), 2_000);
    // Idle meters are removed when a new one is added.
    tokio::time::advance(Duration::from_secs(60)).await;
    assert_eq!(charge_ms(&meters, "u", "new", 1.0), 0);
    assert_eq!(meters.table.read().meters.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn throttled_clients_are_named_for_a_minute() {
    let meters = meters(&[(&[("user", None)], "producer_byte_rate", 1.0)]);
    let _ = (charge_ms(&meters, "ann", "x", 12.0), charge_ms(&meters, "bob", "x", 15.0));
    let named = |meters: &QuotaMeters| -> Vec<(String, Duration)> {
        meters.throttled().into_iter().map(|client| (client.user, client.wait)).collect()
    };
    let both = [("bob".to_owned(), Duration::from_secs(5)), ("ann".into(), Duration::from_secs(2))];
    assert_eq!(named(&meters), both);
    let produce = meters.totals()[QuotaKind::Produce as usize];
    assert_eq!((produce.requests, produce.waited), (2, Duration::from_secs(7)));
    tokio::time::advance(Duration::from_secs(63)).await;
    assert_eq!(named(&meters), both[..1]);
}

/// Each address has its own connection rate.
#[tokio::test(start_paused = true)]
async fn addresses_open_connections_at_their_rate() {
    let meters = meters(&[(&[("ip", Some("10.0.0.1"))], "connection_creation_rate", 2.0)]);
    let (limited, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
    for _ in 0..20 {
        assert!(meters.connect(limited).is_ok());
    }
    let error = meters.connect(limited).unwrap_err();
    assert!(meters.connect(other).is_ok());
    error.hold(()).await;
    assert!(meters.connect(limited).is_ok());
}

/// Prometheus rejects a page with duplicate series.
#[tokio::test(start_paused = true)]
async fn clients_whose_ids_differ_only_after_100_characters_are_one_series() {
    let meters = meters(&[(&[("client-id", None)], "producer_byte_rate", 100.0)]);
    let prefix = "c".repeat(100);
    let short = charge_ms(&meters, "ann", &format!("{prefix}1"), 2_000.0);
    let long = charge_ms(&meters, "ann", &format!("{prefix}2"), 2_500.0);
    assert!(0 < short && short < long, "each has its own quota: {short} and {long} ms");
    let throttled = meters.throttled();
    let series: Vec<_> = throttled.iter().map(|it| (&it.client_id, it.wait.as_millis())).collect();
    assert_eq!(series, [(&prefix, long)]);
}
