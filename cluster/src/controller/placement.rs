//! Which brokers the controller offers to the placement of new partitions.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

use super::machine::{Controller, ControllerError};
use crate::placement::{BrokerState, PlacementError, place_partitions};

impl Controller {
    /// Whether a broker can lead partitions and join ISRs.
    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.image.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// Places new partitions; `start` is the number of partitions that the topic has already.
    pub(super) fn place(
        &self,
        partitions: usize,
        factor: usize,
        start: usize,
    ) -> Result<Vec<Vec<NodeId>>, ControllerError> {
        let brokers = self.image.brokers().filter(|broker| broker.takes_new_replicas());
        let brokers = brokers.map(|broker| BrokerState {
            id: broker.id,
            rack: broker.rack.clone(),
            is_live: broker.is_active(),
        });
        let brokers: Vec<BrokerState> = brokers.collect();
        let registered = brokers.len();
        place_partitions(&brokers, start..start + partitions, factor).map_err(|error| {
            let why = match error {
                PlacementError::NoLiveBroker => {
                    "All brokers are currently fenced, or have all their log directories cordoned."
                        .to_owned()
                }
                PlacementError::TooFewBrokers => format!(
                    "The target replication factor of {factor} cannot be reached because only \
                     {registered} broker(s) are registered or some brokers have all their log \
                     directories cordoned. Start more brokers, or use a lower replication factor."
                ),
            };
            ControllerError::new(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("Unable to replicate the partition {factor} time(s): {why}"),
            )
        })
    }
}
