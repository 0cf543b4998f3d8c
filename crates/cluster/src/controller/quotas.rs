//! Validation and filtering of quotas for users, client ids and IP addresses (KIP-546).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::{ClientQuotaEntity, ClientQuotaRecord, MetadataRecord};

use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::metadata::image::{MetadataImage, QuotaEntity};
use crate::quota::{CLIENT_ID, CONNECTION_CREATION_RATE, IP, QuotaKind, USER};

#[derive(Clone, Debug)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    /// The new value of each key; none removes the key.
    pub changes: Vec<(Text, Option<f64>)>,
}

#[derive(Clone, Debug)]
pub struct QuotaFilter {
    pub entity_type: Text,
    pub wanted: QuotaMatch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaMatch {
    Name(Text),
    Default,
    Any,
}

fn invalid<T>(message: impl Into<String>) -> Result<T, ControllerError> {
    Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message))
}

impl Controller {
    /// Changes quotas. An error for one entity does not affect the others.
    pub fn alter_quotas(
        &self,
        alterations: Vec<QuotaAlteration>,
        validate_only: bool,
    ) -> ControllerDecision<Vec<Result<(), ControllerError>>> {
        let entities: Vec<Result<QuotaEntity, ControllerError>> =
            alterations.iter().map(|alteration| checked_entity(&alteration.entity)).collect();
        let mut counts: BTreeMap<&QuotaEntity, usize> = BTreeMap::new();
        entities.iter().flatten().for_each(|entity| *counts.entry(entity).or_default() += 1);
        let mut records = Vec::new();
        let alter = |(entity, alteration): (&Result<QuotaEntity, _>, QuotaAlteration)| {
            let entity = entity.as_ref().map_err(Clone::clone)?;
            if counts.get(entity).is_some_and(|count| *count > 1) {
                return invalid(format!("Ignoring duplicate entity {}", display(entity)));
            }
            records.extend(self.quota_records(entity, alteration.changes)?);
            Ok(())
        };
        let response = entities.iter().zip(alterations).map(alter).collect();
        ControllerDecision { records: if validate_only { Vec::new() } else { records }, response }
    }

    /// Returns the records that change an entity's quotas, skipping values that are unchanged.
    fn quota_records(
        &self,
        entity: &QuotaEntity,
        changes: Vec<(Text, Option<f64>)>,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let mut named = BTreeSet::new();
        let mut records = Vec::new();
        for (key, value) in changes {
            if !named.insert(key.clone()) {
                return invalid(format!("Duplicate quota key {key}"));
            }
            if let Some(value) = value {
                check_value(entity, &key, value)?;
            }
            if self.image.quotas_of(entity).and_then(|quotas| quotas.get(&key)).copied() == value {
                continue;
            }
            let part = |(entity_type, entity_name): &(Text, Option<Text>)| ClientQuotaEntity {
                entity_type: entity_type.clone(),
                entity_name: entity_name.clone(),
            };
            records.push(MetadataRecord::from(ClientQuotaRecord {
                entity: entity.iter().map(part).collect(),
                key,
                value: value.unwrap_or_default(),
                remove: value.is_none(),
            }));
        }
        Ok(records)
    }
}

/// Validates an entity and returns it sorted by type, with IP addresses in canonical form.
fn checked_entity(entity: &QuotaEntity) -> Result<QuotaEntity, ControllerError> {
    let mut checked: BTreeMap<Text, Option<Text>> = BTreeMap::new();
    for (entity_type, name) in entity {
        check_type(entity_type)
            .or_else(|_| invalid(format!("Unhandled client quota entity type: {entity_type}")))?;
        if name.as_ref().is_some_and(|name| name.is_empty()) {
            return invalid(format!("Empty {entity_type} not supported"));
        }
        let name = match name {
            Some(name) if entity_type == IP => Some(address(name)?),
            name => name.clone(),
        };
        if checked.insert(entity_type.clone(), name).is_some() {
            return invalid(format!(
                "Invalid client quota entity, duplicate entity entry {entity_type}"
            ));
        }
    }
    if checked.is_empty() {
        return invalid("Invalid empty client quota entity");
    }
    if checked.contains_key(IP) && checked.len() > 1 {
        return invalid(
            "Invalid quota entity combination, IP entity should not be combined with User or \
             ClientId",
        );
    }
    Ok(checked.into_iter().collect())
}

fn check_type(entity_type: &str) -> Result<(), ControllerError> {
    if [USER, CLIENT_ID, IP].contains(&entity_type) {
        return Ok(());
    }
    let message = format!("Unsupported entity type {entity_type}");
    Err(ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message))
}

/// Returns the canonical form of an IP address. Host names are rejected, because brokers could
/// resolve them differently.
fn address(name: &Text) -> Result<Text, ControllerError> {
    let Ok(address) = name.parse::<IpAddr>() else {
        return invalid(format!("{name} is not a valid IP address"));
    };
    Ok(address.to_canonical().to_string().into())
}

fn check_value(entity: &QuotaEntity, key: &str, value: f64) -> Result<(), ControllerError> {
    let is_address = entity.iter().any(|(entity_type, _)| entity_type == IP);
    // The largest value where only whole numbers are valid.
    let bytes = Some(i64::MAX as f64);
    let known: &[(&str, Option<f64>)] = if is_address {
        &[(CONNECTION_CREATION_RATE, Some(i32::MAX as f64))]
    } else {
        &[
            (QuotaKind::Produce.key(), bytes),
            (QuotaKind::Fetch.key(), bytes),
            (QuotaKind::Request.key(), None),
            (QuotaKind::ControllerMutation.key(), None),
        ]
    };
    let Some((_, largest)) = known.iter().find(|(known, _)| *known == key) else {
        let keys = known.iter().map(|(key, _)| *key).collect::<Vec<_>>().join(", ");
        return invalid(format!("Invalid configuration key {key}. Valid keys: {keys}"));
    };
    if !value.is_finite() || value <= 0.0 {
        return invalid(format!("Quota {key} must be greater than 0"));
    }
    match largest {
        Some(largest) if value > *largest => {
            invalid(format!("Proposed value for {key} is too large"))
        }
        Some(_) if value.fract() != 0.0 => invalid(format!("{key} cannot be a fractional value.")),
        _ => Ok(()),
    }
}

fn display(entity: &QuotaEntity) -> String {
    let part = |(entity_type, name): &(Text, Option<Text>)| match name {
        Some(name) => format!("{entity_type} {name}"),
        None => format!("default {entity_type}"),
    };
    entity.iter().map(part).collect::<Vec<_>>().join(", ")
}

pub type EntityQuotas<'a> = (&'a QuotaEntity, &'a BTreeMap<Text, f64>);

/// Returns the quotas of the entities that match all filters. `strict` excludes entities with
/// additional components.
///
/// # Errors
/// INVALID_REQUEST if the conditions contradict each other, UNSUPPORTED_VERSION if one names an
/// unknown type.
pub fn matching_quotas<'a>(
    image: &'a MetadataImage,
    filters: &[QuotaFilter],
    strict: bool,
) -> Result<Vec<EntityQuotas<'a>>, ControllerError> {
    let mut wanted: BTreeMap<&str, QuotaMatch> = BTreeMap::new();
    for QuotaFilter { entity_type, wanted: part } in filters {
        if entity_type.is_empty() {
            return invalid("Invalid empty entity type.");
        }
        check_type(entity_type)?;
        let part = match part {
            // An invalid address matches nothing.
            QuotaMatch::Name(name) if entity_type == IP => {
                QuotaMatch::Name(address(name).unwrap_or_else(|_| name.clone()))
            }
            part => part.clone(),
        };
        if wanted.insert(entity_type, part).is_some() {
            return invalid(format!(
                "Entity type {entity_type} cannot appear more than once in the filter."
            ));
        }
    }
    if wanted.contains_key(IP) && wanted.len() > 1 {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component.",
        );
    }
    let matches = |entity: &QuotaEntity| {
        let meets = |(entity_type, part): (&&str, &QuotaMatch)| {
            let name = entity.iter().find(|(other, _)| other == *entity_type);
            name.is_some_and(|(_, name)| match part {
                QuotaMatch::Name(wanted) => name.as_ref() == Some(wanted),
                QuotaMatch::Default => name.is_none(),
                QuotaMatch::Any => true,
            })
        };
        (!strict || entity.len() == wanted.len()) && wanted.iter().all(meets)
    };
    Ok(image.quotas().filter(|(entity, _)| matches(entity)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entity types with names.
    type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

    fn entity(parts: &[(&str, Option<&str>)]) -> QuotaEntity {
        parts.iter().map(|(kind, name)| ((*kind).into(), name.map(Text::from))).collect()
    }

    fn alteration(
        parts: &[(&str, Option<&str>)],
        changes: &[(&str, Option<f64>)],
    ) -> QuotaAlteration {
        let changes = changes.iter().map(|(key, value)| ((*key).into(), *value)).collect();
        QuotaAlteration { entity: entity(parts), changes }
    }

    struct Cluster(Controller);

    impl Cluster {
        fn new() -> Self {
            Self(Controller::empty())
        }

        /// Changes quotas and returns the number of records and the error messages.
        fn alter(&mut self, alterations: Vec<QuotaAlteration>) -> (usize, Vec<String>) {
            let decided = self.0.alter_quotas(alterations, false);
            self.0.replay_next(&decided.records);
            let rejected = decided.response.into_iter().filter_map(Result::err);
            let message = |rejected: ControllerError| {
                assert_eq!(rejected.code, ErrorCode::INVALID_REQUEST);
                rejected.message
            };
            (decided.records.len(), rejected.map(message).collect())
        }

        fn rejection_reason(
            &mut self,
            parts: &[(&str, Option<&str>)],
            change: (&str, f64),
        ) -> String {
            let (count, rejections) =
                self.alter(vec![alteration(parts, &[(change.0, Some(change.1))])]);
            assert_eq!(count, 0);
            rejections.concat()
        }
    }

    /// Also checks that a no-op change writes no records.
    #[test]
    fn quotas_are_set_and_removed() {
        let mut cluster = Cluster::new();
        let alice = [("user", Some("alice")), ("client-id", None)];
        let rates = [("producer_byte_rate", Some(1024.0)), ("request_percentage", Some(12.5))];
        assert_eq!(cluster.alter(vec![alteration(&alice, &rates)]), (2, vec![]));
        assert_eq!(cluster.alter(vec![alteration(&alice, &rates)]), (0, vec![]));
        let stored = entity(&[("client-id", None), ("user", Some("alice"))]);
        assert_eq!(cluster.0.image().quotas_of(&stored).unwrap().len(), 2);
        let removal = [("producer_byte_rate", None), ("consumer_byte_rate", None)];
        assert_eq!(cluster.alter(vec![alteration(&alice, &removal)]), (1, vec![]));
        let dry = cluster.0.alter_quotas(vec![alteration(&alice, &rates)], true);
        assert!(dry.records.is_empty() && dry.response[0].is_ok());
    }

    #[test]
    fn invalid_quotas_are_rejected() {
        let mut cluster = Cluster::new();
        let alice = [("user", Some("alice"))];
        let rate = ("producer_byte_rate", 1.0);
        let cases: [(Entity<'_>, (&str, f64), &str); 12] = [
            (&[], rate, "empty"),
            (&[("user", Some(""))], rate, "Empty user"),
            (&[("group", Some("g"))], rate, "Unhandled"),
            (&[("user", None), ("user", None)], rate, "duplicate"),
            (&[("user", None), ("ip", None)], rate, "combination"),
            (&[("ip", Some("localhost"))], ("connection_creation_rate", 1.0), "valid IP"),
            (&[("ip", None)], rate, "Invalid configuration key"),
            (&alice, ("connection_creation_rate", 1.0), "Invalid configuration key"),
            (&alice, ("producer_byte_rate", 0.0), "greater than 0"),
            (&alice, ("request_percentage", f64::NAN), "greater than 0"),
            (&alice, ("producer_byte_rate", 1.5), "fractional"),
            (&[("ip", None)], ("connection_creation_rate", 3e9), "too large"),
        ];
        for (parts, change, expected) in cases {
            let rejection = cluster.rejection_reason(parts, change);
            assert!(rejection.contains(expected), "{parts:?} {change:?}: {rejection:?}");
        }
    }

    #[test]
    fn an_entity_named_twice_is_rejected_alone() {
        let mut cluster = Cluster::new();
        let change = [("request_percentage", Some(1.0))];
        let twice = || alteration(&[("user", Some("twice"))], &change);
        let once = alteration(&[("user", Some("once"))], &change);
        let (count, rejections) = cluster.alter(vec![twice(), once, twice()]);
        assert_eq!((count, rejections.len()), (1, 2));
    }

    #[test]
    fn filters_find_entities() {
        let mut cluster = Cluster::new();
        let change = [("request_percentage", Some(1.0))];
        let rate = [("connection_creation_rate", Some(1.0))];
        let alterations = vec![
            alteration(&[("user", Some("alice"))], &change),
            alteration(&[("user", None)], &change),
            alteration(&[("user", Some("alice")), ("client-id", Some("app"))], &change),
            alteration(&[("ip", Some("0:0:0:0:0:0:0:1"))], &rate),
        ];
        assert_eq!(cluster.alter(alterations), (4, vec![]));
        let image = cluster.0.image();
        let count = |filters: &[(&str, QuotaMatch)], strict| {
            let filter = |(kind, wanted): &(&str, QuotaMatch)| QuotaFilter {
                entity_type: (*kind).into(),
                wanted: wanted.clone(),
            };
            let filters: Vec<QuotaFilter> = filters.iter().map(filter).collect();
            matching_quotas(image, &filters, strict).map(|found| found.len()).map_err(|it| it.code)
        };
        let alice = ("user", QuotaMatch::Name("alice".into()));
        assert_eq!(count(&[], false), Ok(4));
        assert_eq!(count(std::slice::from_ref(&alice), false), Ok(2));
        assert_eq!(count(std::slice::from_ref(&alice), true), Ok(1));
        assert_eq!(count(&[("user", QuotaMatch::Default)], false), Ok(1));
        assert_eq!(count(&[("user", QuotaMatch::Any)], false), Ok(3));
        assert_eq!(count(&[("ip", QuotaMatch::Name("::1".into()))], true), Ok(1));
        assert_eq!(count(&[alice.clone(), alice.clone()], true), Err(ErrorCode::INVALID_REQUEST));
        let combined = [alice, ("ip", QuotaMatch::Any)];
        assert_eq!(count(&combined, true), Err(ErrorCode::INVALID_REQUEST));
        let unknown = [("group", QuotaMatch::Any)];
        assert_eq!(count(&unknown, true), Err(ErrorCode::UNSUPPORTED_VERSION));
    }
}
