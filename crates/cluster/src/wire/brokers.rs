//! BrokerRegistration (62), BrokerHeartbeat (63), UnregisterBroker (64), AllocateProducerIds (67)
//! and ControllerRegistration (70).

use milena_protocol::api::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use milena_protocol::api::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use milena_protocol::api::broker_registration::{
    BrokerRegistrationFeature, BrokerRegistrationListener, BrokerRegistrationRequest,
    BrokerRegistrationResponse,
};
use milena_protocol::api::controller_registration::{
    ControllerRegistrationFeature, ControllerRegistrationListener, ControllerRegistrationRequest,
    ControllerRegistrationResponse,
};
use milena_protocol::api::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use milena_protocol::api::unregister_controller::{
    UnregisterControllerRequest, UnregisterControllerResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, ProducerId};

use super::controller_api::{ControllerApi, checked, sentence};
use crate::controller::brokers::{
    BrokerRegistration, ControllerRegistration, UncheckedRegistration,
};
use crate::controller::heartbeats::{BrokerHeartbeat, HeartbeatAnswer};
use crate::controller::{BrokerSessions, Controller, ControllerDecision, ControllerError};
use crate::eligibility::BrokerReport;
use crate::liveness::{DiskHold, NetworkHold};
use crate::metadata::image::EndpointImage;
use crate::time::ClockReading;

const NO_EPOCH: BrokerEpoch = BrokerEpoch(-1);

impl UncheckedRegistration {
    pub fn of(request: &BrokerRegistrationRequest) -> Self {
        let endpoint = |it: &BrokerRegistrationListener| EndpointImage {
            name: it.name.clone(),
            host: it.host.clone(),
            port: it.port,
            security_protocol: it.security_protocol,
        };
        let range = |it: &BrokerRegistrationFeature| {
            (it.name.clone(), it.min_supported_version, it.max_supported_version)
        };
        let previous_epoch = request.previous_broker_epoch;
        Self {
            registration: BrokerRegistration {
                id: request.broker_id,
                incarnation_id: request.incarnation_id,
                previous_epoch: (previous_epoch != NO_EPOCH).then_some(previous_epoch),
                endpoints: request.listeners.iter().map(endpoint).collect(),
                rack: request.rack.clone(),
                log_dirs: request.log_dirs.clone(),
            },
            features: request.features.iter().map(range).collect(),
            is_migrating: request.is_migrating_zk_broker,
        }
    }

    pub fn to_request(&self, cluster_id: &Text) -> BrokerRegistrationRequest {
        let listener = |it: &EndpointImage| BrokerRegistrationListener {
            name: it.name.clone(),
            host: it.host.clone(),
            port: it.port,
            security_protocol: it.security_protocol,
        };
        let feature = |(name, min, max): &(Text, i16, i16)| BrokerRegistrationFeature {
            name: name.clone(),
            min_supported_version: *min,
            max_supported_version: *max,
        };
        let registration = &self.registration;
        BrokerRegistrationRequest {
            broker_id: registration.id,
            cluster_id: cluster_id.clone(),
            incarnation_id: registration.incarnation_id,
            listeners: registration.endpoints.iter().map(listener).collect(),
            features: self.features.iter().map(feature).collect(),
            rack: registration.rack.clone(),
            is_migrating_zk_broker: self.is_migrating,
            log_dirs: registration.log_dirs.clone(),
            previous_broker_epoch: registration.previous_epoch.unwrap_or(NO_EPOCH),
        }
    }
}

impl ControllerApi for BrokerRegistrationRequest {
    type Reply = BrokerEpoch;

    fn decide_result(
        &self,
        now: ClockReading,
        controller: &Controller,
        sessions: &mut BrokerSessions,
    ) -> ControllerDecision<Result<BrokerEpoch, ControllerError>> {
        controller.admit_broker(now.instant, &UncheckedRegistration::of(self), sessions)
    }

    fn to_response(&self, broker_epoch: BrokerEpoch) -> BrokerRegistrationResponse {
        BrokerRegistrationResponse { broker_epoch, ..Default::default() }
    }

    fn error_response(rejected: ControllerError) -> BrokerRegistrationResponse {
        BrokerRegistrationResponse { error_code: rejected.code, ..Default::default() }
    }
}

/// The broker epoch that the controller assigned.
pub fn broker_epoch(response: &BrokerRegistrationResponse) -> Result<BrokerEpoch, ErrorCode> {
    checked(response.error_code, response.broker_epoch)
}

impl BrokerHeartbeat {
    pub fn in_request(request: &BrokerHeartbeatRequest) -> Self {
        Self {
            id: request.broker_id,
            epoch: request.broker_epoch,
            metadata_offset: request.current_metadata_offset,
            wants_fence: request.want_fence,
            wants_shut_down: request.want_shut_down,
            offline_log_dirs: request.offline_log_dirs.clone(),
            cordoned_log_dirs: request.cordoned_log_dirs.clone(),
            report: BrokerReport::in_request(request),
        }
    }

    pub fn to_request(&self) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: self.id,
            broker_epoch: self.epoch,
            current_metadata_offset: self.metadata_offset,
            want_fence: self.wants_fence,
            want_shut_down: self.wants_shut_down,
            offline_log_dirs: self.offline_log_dirs.clone(),
            cordoned_log_dirs: self.cordoned_log_dirs.clone(),
            ..self.report.to_request()
        }
    }
}

impl HeartbeatAnswer {
    /// Decodes a heartbeat response.
    pub fn in_response(response: &BrokerHeartbeatResponse) -> Result<Self, ErrorCode> {
        let reply = Self {
            is_caught_up: response.is_caught_up,
            is_fenced: response.is_fenced,
            should_shut_down: response.should_shut_down,
        };
        checked(response.error_code, reply)
    }
}

impl ControllerApi for BrokerHeartbeatRequest {
    type Reply = (HeartbeatAnswer, Option<DiskHold>, Vec<NetworkHold>);

    /// Records the heartbeat first, because even a rejected request shows that the broker is alive.
    fn decide_result(
        &self,
        now: ClockReading,
        controller: &Controller,
        sessions: &mut BrokerSessions,
    ) -> ControllerDecision<Result<Self::Reply, ControllerError>> {
        let beat = BrokerHeartbeat::in_request(self);
        controller.record_heartbeat(now.instant, &beat, sessions);
        let ControllerDecision { records, response } = controller.heartbeat(&beat, sessions);
        controller.note_demotion(beat.id, &records, sessions);
        let response = response.map(|response| {
            (response, sessions.hold().cloned(), sessions.network.holds().to_vec())
        });
        ControllerDecision { records, response }
    }

    fn to_response(&self, (response, hold, network): Self::Reply) -> BrokerHeartbeatResponse {
        BrokerHeartbeatResponse {
            network_holds: network.iter().map(NetworkHold::to_wire).collect(),
            disk_holds: hold.iter().map(DiskHold::to_wire).collect(),
            is_caught_up: response.is_caught_up,
            is_fenced: response.is_fenced,
            should_shut_down: response.should_shut_down,
            ..Default::default()
        }
    }

    fn error_response(rejected: ControllerError) -> BrokerHeartbeatResponse {
        BrokerHeartbeatResponse { error_code: rejected.code, ..Default::default() }
    }
}

impl ControllerApi for UnregisterBrokerRequest {
    type Reply = ();

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<(), ControllerError>> {
        controller.unregister_broker(self.broker_id)
    }

    fn to_response(&self, (): ()) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse::default()
    }

    fn error_response(rejected: ControllerError) -> UnregisterBrokerResponse {
        let error_message = sentence(&rejected);
        UnregisterBrokerResponse { error_code: rejected.code, error_message, ..Default::default() }
    }
}

impl ControllerApi for UnregisterControllerRequest {
    type Reply = ();

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<(), ControllerError>> {
        controller.unregister_controller(self.controller_id)
    }

    fn to_response(&self, (): ()) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default()
    }

    fn error_response(rejected: ControllerError) -> UnregisterControllerResponse {
        let error_message = sentence(&rejected);
        let error_code = rejected.code;
        UnregisterControllerResponse { error_code, error_message, ..Default::default() }
    }
}

pub fn producer_ids_request(
    broker_id: NodeId,
    broker_epoch: BrokerEpoch,
) -> AllocateProducerIdsRequest {
    AllocateProducerIdsRequest { broker_id, broker_epoch }
}

/// The allocated block: its first id and its end.
///
/// # Errors
/// The controller's error; UNKNOWN_SERVER_ERROR if the block is invalid.
pub fn producer_ids(response: &AllocateProducerIdsResponse) -> Result<(i64, i64), ErrorCode> {
    let first = response.producer_id_start.0;
    let end = first.checked_add(i64::from(response.producer_id_len));
    let block = end.filter(|end| first >= 0 && *end > first).map(|end| (first, end));
    checked(response.error_code, block)?.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
}

impl ControllerApi for AllocateProducerIdsRequest {
    type Reply = (i64, i64);

    fn decide_result(
        &self,
        now: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<(i64, i64), ControllerError>> {
        controller.allocate_producer_ids_to(self.broker_id, self.broker_epoch, now.wall)
    }

    fn to_response(&self, (first, end): (i64, i64)) -> AllocateProducerIdsResponse {
        AllocateProducerIdsResponse {
            producer_id_start: ProducerId(first),
            producer_id_len: i32::try_from(end.saturating_sub(first)).unwrap_or(i32::MAX),
            ..Default::default()
        }
    }

    fn error_response(rejected: ControllerError) -> AllocateProducerIdsResponse {
        AllocateProducerIdsResponse { error_code: rejected.code, ..Default::default() }
    }
}

impl ControllerRegistration {
    pub fn of(request: &ControllerRegistrationRequest) -> Self {
        let endpoint = |it: &ControllerRegistrationListener| EndpointImage {
            name: it.name.clone(),
            host: it.host.clone(),
            port: it.port,
            security_protocol: it.security_protocol,
        };
        let range = |it: &ControllerRegistrationFeature| {
            (it.name.clone(), it.min_supported_version, it.max_supported_version)
        };
        Self {
            id: request.controller_id,
            incarnation_id: request.incarnation_id,
            endpoints: request.listeners.iter().map(endpoint).collect(),
            features: request.features.iter().map(range).collect(),
        }
    }

    pub fn to_request(&self) -> ControllerRegistrationRequest {
        let listener = |it: &EndpointImage| ControllerRegistrationListener {
            name: it.name.clone(),
            host: it.host.clone(),
            port: it.port,
            security_protocol: it.security_protocol,
        };
        let feature = |(name, min, max): &(Text, i16, i16)| ControllerRegistrationFeature {
            name: name.clone(),
            min_supported_version: *min,
            max_supported_version: *max,
        };
        ControllerRegistrationRequest {
            controller_id: self.id,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: false,
            listeners: self.endpoints.iter().map(listener).collect(),
            features: self.features.iter().map(feature).collect(),
        }
    }
}

impl ControllerApi for ControllerRegistrationRequest {
    type Reply = ();

    fn decide_result(
        &self,
        _: ClockReading,
        controller: &Controller,
        _: &mut BrokerSessions,
    ) -> ControllerDecision<Result<(), ControllerError>> {
        controller.register_controller(&ControllerRegistration::of(self))
    }

    fn to_response(&self, (): ()) -> ControllerRegistrationResponse {
        ControllerRegistrationResponse::default()
    }

    fn error_response(rejected: ControllerError) -> ControllerRegistrationResponse {
        ControllerRegistrationResponse {
            error_code: rejected.code,
            error_message: sentence(&rejected),
            ..Default::default()
        }
    }
}
