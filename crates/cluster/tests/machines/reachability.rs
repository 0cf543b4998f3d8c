//! Which brokers check each other's advertised addresses.

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::metadata::image::{MILENA_VERSION, MetadataImage};
use milena_cluster::reachability::brokers_to_check;
use milena_protocol::ids::{LeaderEpoch, NodeId};
use milena_protocol::metadata_record::{RegisterBrokerFeature, RegisterBrokerRecord};

#[test]
fn a_broker_checks_up_to_two_others() {
    let mut controller = Controller::new(NodeId(1), StaticValues::new(), MetadataImage::default());
    for (id, expected) in [(1, vec![]), (2, vec![2]), (3, vec![3, 2]), (4, vec![4, 3])] {
        let feature = RegisterBrokerFeature { name: MILENA_VERSION.into(), ..Default::default() };
        let registration = RegisterBrokerRecord {
            broker_id: NodeId(id),
            features: vec![feature],
            fenced: false,
            ..Default::default()
        };
        let base = controller.image().offset().plus(1);
        controller.replay(base, LeaderEpoch(1), &[registration.into()]).unwrap();
        let checked = brokers_to_check(controller.image(), NodeId(1));
        assert_eq!(checked.iter().map(|broker| broker.id.0).collect::<Vec<i32>>(), expected);
    }
}
