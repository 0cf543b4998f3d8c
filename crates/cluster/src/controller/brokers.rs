//! Registration of brokers and controllers (KIP-631, KIP-858, KIP-919).
//!
//! A registration gets a new broker epoch, the offset of its record, unless the same process
//! registers again. A new process removes its predecessor from all leaderships and ISRs. The epoch
//! that it found on disk shows whether its logs still contain everything that the predecessor
//! acknowledged. A partition with a single replica keeps its leader, because no other broker could
//! lead; it resumes when the broker is unfenced.

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, Uuid};
use milena_protocol::metadata_record::{
    MetadataRecord, RegisterBrokerFeature, RegisterBrokerRecord, RegisterControllerEndpoint,
    RegisterControllerFeature, RegisterControllerRecord, UnregisterBrokerRecord,
    UnregisterControllerRecord,
};

use super::coordinator_epochs;
use super::features::{FeatureRange, KRAFT_VERSION, METADATA_VERSION};
use super::machine::{Controller, ControllerDecision, ControllerError};
use super::sessions::BrokerSessions;
use crate::metadata::batch::{CONTROLLER_REGISTRATION, DIRECTORIES};
use crate::metadata::image::{BrokerImage, EndpointImage};
use crate::release::{Release, UpgradeObstacle};
use crate::time::MonotonicTime;
use crate::trust::TrustRegistry;

/// The first metadata version that supports unregistering controllers (KIP-1312).
const UNREGISTER_CONTROLLER_LEVEL: i16 = 33;

#[derive(Clone, Debug)]
pub struct BrokerRegistration {
    pub id: NodeId,
    /// The incarnation id, which is new at every start of the process.
    pub incarnation_id: Uuid,
    /// The epoch of the previous registration if the logs have lost nothing since, as shown by the
    /// loss witness or, for Apache Kafka's brokers, by a clean shutdown (KIP-966). Otherwise it may
    /// be the result of [`BrokerRegistration::lossy_epoch`].
    pub previous_epoch: Option<BrokerEpoch>,
    pub endpoints: Vec<EndpointImage>,
    pub rack: Option<Text>,
    pub log_dirs: Vec<Uuid>,
}

impl BrokerRegistration {
    /// Encodes the last epoch of a broker that may have lost unsynced records. The result is below
    /// −1, so Apache Kafka takes it for an unclean shutdown.
    pub fn lossy_epoch(epoch: BrokerEpoch) -> BrokerEpoch {
        BrokerEpoch((-2_i64).saturating_sub(epoch.0))
    }

    /// Whether its directories are from before the registration `latest`, as after a restore.
    fn is_older_than(&self, latest: BrokerEpoch) -> bool {
        let decode = |it: BrokerEpoch| if it.0 < 0 { Self::lossy_epoch(it) } else { it };
        self.previous_epoch.map(decode).is_some_and(|epoch| (0..latest.0).contains(&epoch.0))
    }
}

/// A registration received over the network that has not been validated yet.
#[derive(Clone, Debug)]
pub struct UncheckedRegistration {
    pub registration: BrokerRegistration,
    pub features: Vec<FeatureRange>,
    /// Whether the broker belongs to a ZooKeeper cluster that is being migrated.
    pub is_migrating: bool,
}

#[derive(Clone, Debug)]
pub struct ControllerRegistration {
    pub id: NodeId,
    /// The incarnation id, which is new at every start of the process.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<EndpointImage>,
    pub features: Vec<FeatureRange>,
}

impl Controller {
    /// Registers this node's own broker, which starts fenced. Its epoch is the offset of the
    /// registration, so [`Controller::advance`] must have passed all control records. The node's
    /// previous process has exited, so its session is not checked.
    pub fn register_broker(
        &self,
        registration: &BrokerRegistration,
        features: &[FeatureRange],
    ) -> ControllerDecision<BrokerEpoch> {
        self.register(registration, features)
    }

    pub fn admit_broker(
        &self,
        now: MonotonicTime,
        application: &UncheckedRegistration,
        sessions: &BrokerSessions,
    ) -> ControllerDecision<Result<BrokerEpoch, ControllerError>> {
        if let Err(error) = self.check_application(now, application, sessions) {
            return ControllerDecision { records: Vec::new(), response: Err(error) };
        }
        let UncheckedRegistration { registration, features, .. } = application;
        let ControllerDecision { records, response } = self.register(registration, features);
        ControllerDecision { records, response: Ok(response) }
    }

    /// Returns the previous registration with this id, if it belongs to a different process.
    fn predecessor(&self, registration: &BrokerRegistration) -> Option<&BrokerImage> {
        let before = self.image.broker(registration.id)?;
        (before.incarnation_id != registration.incarnation_id).then_some(before)
    }

    fn check_application(
        &self,
        now: MonotonicTime,
        application: &UncheckedRegistration,
        sessions: &BrokerSessions,
    ) -> Result<(), ControllerError> {
        let UncheckedRegistration { registration, features, .. } = application;
        let id = registration.id;
        let before = self.predecessor(registration);
        // After all nodes have changed addresses or lost power, a broker need not wait out the
        // session that the new controller granted its predecessor, because only one process at a
        // time can hold a directory. A request from the registered address, however, may be a
        // delayed one from an earlier run, unless it names the predecessor's epoch.
        let is_replaced = |before: &BrokerImage| {
            let has_its_disks = !before.log_dirs.is_empty()
                && before.log_dirs.iter().all(|it| registration.log_dirs.contains(it));
            let is_later = before.endpoints != registration.endpoints
                || registration.previous_epoch
                    == Some(BrokerRegistration::lossy_epoch(before.epoch));
            has_succeeded(application, before)
                || has_its_disks && is_later && !sessions.has_reported(id)
        };
        if before.is_some_and(|it| sessions.is_live(now, id) && !is_replaced(it)) {
            let message = format!(
                "Another broker is registered with that broker id. If broker {id} was restarted, \
                 its old session expires soon; otherwise change the node.id of one of them."
            );
            return Err(ControllerError::new(ErrorCode::DUPLICATE_BROKER_REGISTRATION, message));
        }
        if application.is_migrating {
            let message = "Controller does not support registering ZK brokers.";
            return Err(ControllerError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, message));
        }
        if self.image.metadata_version() >= DIRECTORIES {
            self.check_directories(registration)?;
        }
        self.check_features(id, features)?;
        self.check_validating_topics(features)
    }

    /// Checks that the broker supports every feature at its finalized level, where 0 is off.
    fn check_features(&self, id: NodeId, features: &[FeatureRange]) -> Result<(), ControllerError> {
        if !features.iter().any(|(name, ..)| name == METADATA_VERSION) {
            let message = format!("the registration has no version range for {METADATA_VERSION}");
            return Err(ControllerError::new(ErrorCode::INVALID_REGISTRATION, message));
        }
        let highest = |name: &str| features.iter().find(|it| it.0 == name).map(|it| it.2);
        check_release(id, Release::of(highest))?;
        let offered = features.iter().map(|(name, min, max)| (name.as_str(), *min, *max));
        let silent = self.image.features().map(|(name, _)| name);
        let silent = silent.filter(|name| features.iter().all(|(known, ..)| known != name));
        for (name, min, max) in offered.chain(silent.map(|name| (name, 0, 0))) {
            // The quorum keeps the level of `kraft.version` in its own records, which are not
            // replayed here.
            let level = self.image.feature(name);
            if name != KRAFT_VERSION && !(min..=max).contains(&level) {
                let message = format!(
                    "Unable to register because the broker does not support finalized version \
                     {level} of {name}. Broker {id} wants a version between {min} and {max}, \
                     inclusive."
                );
                return Err(ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message));
            }
        }
        Ok(())
    }

    fn check_directories(&self, registration: &BrokerRegistration) -> Result<(), ControllerError> {
        let invalid =
            |message: String| Err(ControllerError::new(ErrorCode::INVALID_REGISTRATION, message));
        let directories = &registration.log_dirs;
        if directories.is_empty() {
            return invalid("the registration has no log directory".into());
        }
        for (at, directory) in directories.iter().enumerate() {
            if directory.is_reserved() || directories.iter().take(at).any(|it| it == directory) {
                return invalid(format!("directory id {directory} is reserved or duplicated"));
            }
            let owner = self.image.brokers().find(|broker| broker.log_dirs.contains(directory));
            if let Some(owner) = owner.filter(|owner| owner.id != registration.id) {
                return invalid(format!("directory {directory} belongs to broker {}", owner.id));
            }
        }
        Ok(())
    }

    fn register(
        &self,
        registration: &BrokerRegistration,
        features: &[(Text, i16, i16)],
    ) -> ControllerDecision<BrokerEpoch> {
        let existing = self.image.broker(registration.id);
        let same = existing.filter(|it| it.incarnation_id == registration.incarnation_id);
        let epoch = match same {
            Some(broker) => broker.epoch,
            None => BrokerEpoch(self.image.offset().0 + 1),
        };
        let record = RegisterBrokerRecord {
            broker_id: registration.id,
            incarnation_id: registration.incarnation_id,
            broker_epoch: epoch,
            end_points: registration.endpoints.iter().map(EndpointImage::to_record).collect(),
            features: features
                .iter()
                .map(|(name, min, max)| RegisterBrokerFeature {
                    name: name.clone(),
                    min_supported_version: *min,
                    max_supported_version: *max,
                })
                .collect(),
            rack: registration.rack.clone(),
            fenced: same.is_none_or(|broker| broker.fenced),
            in_controlled_shutdown: same.is_some_and(|broker| broker.in_controlled_shutdown),
            log_dirs: registration.log_dirs.clone(),
            ..Default::default()
        };
        let mut records = vec![MetadataRecord::RegisterBroker(record)];
        records.extend(coordinator_epochs::on_registration(&self.image, existing, features));
        if same.is_none() {
            records.extend(self.after_restart(registration));
        }
        ControllerDecision { records, response: epoch }
    }

    /// Returns the partition changes for a restarted broker. Only the epoch of its latest
    /// registration proves that its logs are complete: since an earlier one, other brokers may have
    /// been leaders.
    fn after_restart(&self, registration: &BrokerRegistration) -> Vec<MetadataRecord> {
        let known = self.image.broker(registration.id).map(|broker| broker.epoch);
        if known.is_some() && known == registration.previous_epoch {
            self.after_lossless_restart(registration.id)
        } else {
            let is_outdated = known.is_some_and(|latest| registration.is_older_than(latest));
            self.after_lossy_restart(registration.id, is_outdated)
        }
    }

    /// Registers a controller, so that others know its endpoints and features (KIP-919).
    pub fn register_controller(
        &self,
        registration: &ControllerRegistration,
    ) -> ControllerDecision<Result<(), ControllerError>> {
        if self.image.metadata_version() < CONTROLLER_REGISTRATION {
            let message = format!("{METADATA_VERSION} is too low for controllers to register");
            let rejected = ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message);
            return ControllerDecision { records: Vec::new(), response: Err(rejected) };
        }
        let endpoints = registration.endpoints.iter();
        let features = registration.features.iter();
        let record = RegisterControllerRecord {
            controller_id: registration.id,
            incarnation_id: registration.incarnation_id,
            zk_migration_ready: false,
            end_points: endpoints
                .map(|endpoint| RegisterControllerEndpoint {
                    name: endpoint.name.clone(),
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                })
                .collect(),
            features: features
                .map(|(name, min, max)| RegisterControllerFeature {
                    name: name.clone(),
                    min_supported_version: *min,
                    max_supported_version: *max,
                })
                .collect(),
        };
        ControllerDecision { records: vec![record.into()], response: Ok(()) }
    }

    /// Unregisters a broker. If it still runs, it has to register again. In a secure cluster its
    /// certificate is revoked too, unless the node is a voter.
    pub fn unregister_broker(&self, id: NodeId) -> ControllerDecision<Result<(), ControllerError>> {
        let Some(broker) = self.image.broker(id) else {
            let message = format!("Broker ID {id} is not currently registered");
            let rejected = ControllerError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, message);
            return ControllerDecision { records: Vec::new(), response: Err(rejected) };
        };
        let mut records = self.without_broker(id);
        records.push(MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
            broker_id: id,
            broker_epoch: broker.epoch,
        }));
        records.extend(TrustRegistry::decide(&self.image, |it| it.on_broker_unregistered(id.0)).0);
        ControllerDecision { records, response: Ok(()) }
    }

    /// Removes the registration of a permanently removed controller. The caller has checked that it
    /// is not a voter.
    pub fn unregister_controller(
        &self,
        id: NodeId,
    ) -> ControllerDecision<Result<(), ControllerError>> {
        let rejected = |code, message: String| ControllerDecision {
            records: Vec::new(),
            response: Err(ControllerError::new(code, message)),
        };
        if self.image.feature(METADATA_VERSION) < UNREGISTER_CONTROLLER_LEVEL {
            let message = format!(
                "Unregistering controllers requires {METADATA_VERSION} \
                 {UNREGISTER_CONTROLLER_LEVEL} or later. Upgrade it once all nodes support it."
            );
            return rejected(ErrorCode::UNSUPPORTED_VERSION, message);
        }
        if id == self.node {
            let message =
                format!("Controller {id} is the active controller and cannot be unregistered");
            return rejected(ErrorCode::INVALID_REQUEST, message);
        }
        if !self.image.controllers().any(|controller| controller.controller_id == id) {
            let message = format!("Controller ID {id} is not currently registered.");
            return rejected(ErrorCode::CONTROLLER_ID_NOT_REGISTERED, message);
        }
        let record = UnregisterControllerRecord { controller_id: id };
        ControllerDecision { records: vec![record.into()], response: Ok(()) }
    }
}

/// Keeps a broker out that this release cannot run beside.
pub(super) fn check_release(id: NodeId, release: Release) -> Result<(), ControllerError> {
    if release != Release::Older {
        return Ok(());
    }
    let message = format!("Broker {id} {}.", UpgradeObstacle::OlderRelease);
    Err(ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message))
}

/// Returns whether the new process can prove that its predecessor has exited, and so need not wait
/// for the session timeout. The proof is that it opened a log directory which the predecessor kept
/// locked, and read the predecessor's epoch from it.
fn has_succeeded(application: &UncheckedRegistration, before: &BrokerImage) -> bool {
    let mut directories = application.registration.log_dirs.iter();
    application.registration.previous_epoch == Some(before.epoch)
        && directories.any(|directory| before.log_dirs.contains(directory))
}
