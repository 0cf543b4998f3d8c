//! Creation and deletion of access control entries.

use std::collections::BTreeSet;

use milena_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::{MetadataRecord, RemoveAccessControlEntryRecord};

use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::authorization::{Acl, AclFilter};
use crate::metadata::image::METADATA_VERSION;
use crate::request_limits::{MAX_ACL_COMPARISONS, MAX_CHANGES};
use crate::teams::Ownership;

/// The maximum number of ACLs that one request may create or delete, as in Apache Kafka.
const MAX_ACLS: usize = MAX_CHANGES;
/// The maximum length of a name in an ACL. Topic names are always shorter; a group id or
/// transactional id might not be.
const MAX_NAME_BYTES: usize = 4096;
/// The first metadata version that supports networks as hosts (KIP-1276).
const NETWORKS_LEVEL: i16 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclCreation {
    Added,
    Existed,
}

impl Controller {
    /// Creates ACLs, which must already have fresh ids. An error in one does not affect the others.
    pub fn create_acls(
        &self,
        acls: Vec<Acl>,
    ) -> ControllerDecision<Vec<Result<AclCreation, ControllerError>>> {
        self.create_acls_within(acls, None)
    }

    /// Like [`Self::create_acls`]. An owner can grant nothing to the owners of its namespace.
    pub fn create_acls_within(
        &self,
        acls: Vec<Acl>,
        owner: Option<&Ownership>,
    ) -> ControllerDecision<Vec<Result<AclCreation, ControllerError>>> {
        if acls.len() > MAX_ACLS {
            let rejected = Err(too_many("create"));
            return ControllerDecision {
                records: Vec::new(),
                response: vec![rejected; acls.len()],
            };
        }
        // A request may itself contain duplicates.
        let mut known = self.image.acls().clone();
        let mut records = Vec::new();
        let mut create = |acl: Acl| {
            check(&acl)?;
            self.check_host(&acl)?;
            if known.find_same(&acl).is_some() {
                return Ok(AclCreation::Existed);
            }
            owner.map_or(Ok(()), |owner| self.check_not_for_owner(&acl, owner))?;
            records.push(MetadataRecord::from(acl.to_record()));
            known.insert(acl);
            Ok(AclCreation::Added)
        };
        let response = acls.into_iter().map(&mut create).collect();
        ControllerDecision { records, response }
    }

    /// Such an ACL would have no effect until it defeats the removal of its principal as an owner.
    fn check_not_for_owner(&self, acl: &Acl, owner: &Ownership) -> Result<(), ControllerError> {
        let Some(namespace) = owner.shared_with_principal(&self.image, acl) else { return Ok(()) };
        let (principal, name) = (acl.principal(), &namespace.name);
        let message = format!(
            "{principal} already has this permission as an owner of namespace {name}. Omit the \
             ACL, or have an administrator add it if it should outlast that ownership."
        );
        Err(ControllerError::new(ErrorCode::POLICY_VIOLATION, message))
    }

    /// Rejects network ACLs until all nodes support them. An older node would never match such an
    /// ACL, and so would ignore a DENY.
    fn check_host(&self, acl: &Acl) -> Result<(), ControllerError> {
        if acl.is_for_network() && self.image.feature(METADATA_VERSION) < NETWORKS_LEVEL {
            let message = format!(
                "ACLs for networks such as {} require {METADATA_VERSION} {NETWORKS_LEVEL}. Upgrade \
                 it once all nodes support it.",
                acl.host()
            );
            return Err(ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message));
        }
        Ok(())
    }

    /// Deletes the ACLs that match the filters and returns them per filter. An ACL that matches
    /// several filters appears in the result of each.
    ///
    /// If too many match, or one that a namespace gives its owner, returns an error and deletes
    /// nothing.
    pub fn delete_acls(
        &self,
        filters: &[AclFilter],
    ) -> ControllerDecision<Result<Vec<Vec<Acl>>, ControllerError>> {
        self.delete_acls_within(filters, None)
    }

    /// Like [`Self::delete_acls`]. For an owner, the filters match only what it may change.
    pub fn delete_acls_within(
        &self,
        filters: &[AclFilter],
        owner: Option<&Ownership>,
    ) -> ControllerDecision<Result<Vec<Vec<Acl>>, ControllerError>> {
        let mut deleted: BTreeSet<Uuid> = BTreeSet::new();
        let mut response = Vec::new();
        let (mut comparisons, mut matches) = (0, 0_usize);
        for filter in filters {
            let mut selected = self.image.acls().select_counting(filter, &mut comparisons);
            selected.retain(|acl| owner.is_none_or(|owner| owner.may_change(acl)));
            matches += selected.len();
            // The response repeats an ACL for each filter that matches it.
            let repeats = matches.saturating_sub(deleted.len() + selected.len());
            if comparisons > MAX_ACL_COMPARISONS || repeats > MAX_ACLS {
                let response = Err(invalid(format!(
                    "The filters of one request may be compared with at most {MAX_ACL_COMPARISONS} \
                     ACLs, and match at most {MAX_ACLS} of them repeatedly. Use several requests."
                )));
                return ControllerDecision { records: Vec::new(), response };
            }
            deleted.extend(selected.iter().map(|acl| acl.id()));
            if deleted.len() > MAX_ACLS {
                return ControllerDecision {
                    records: Vec::new(),
                    response: Err(too_many("delete")),
                };
            }
            if let Err(error) = selected.iter().try_for_each(|acl| self.check_not_owners(acl)) {
                return ControllerDecision { records: Vec::new(), response: Err(error) };
            }
            response.push(selected.into_iter().cloned().collect());
        }
        let record = |id| MetadataRecord::from(RemoveAccessControlEntryRecord { id });
        let records = deleted.into_iter().map(record).collect();
        ControllerDecision { records, response: Ok(response) }
    }

    /// Deleting such an ACL would revoke nothing, because its owner could create it again.
    fn check_not_owners(&self, acl: &Acl) -> Result<(), ControllerError> {
        let Some(namespace) = self.image.namespaces().granting(acl) else { return Ok(()) };
        let (owner, name) = (acl.principal(), &namespace.name);
        let message = format!(
            "No ACL was deleted, because {owner} has `{acl}` as an owner of namespace {name}. \
             Narrow the filter, or run `milena namespace alter {name} --remove-owner {owner}`."
        );
        Err(ControllerError::new(ErrorCode::POLICY_VIOLATION, message))
    }
}

fn too_many(verb: &str) -> ControllerError {
    invalid(format!(
        "Cannot {verb} more than {MAX_ACLS} acls in a single operation. Use several requests."
    ))
}

fn invalid(message: impl Into<String>) -> ControllerError {
    ControllerError::new(ErrorCode::INVALID_REQUEST, message)
}

fn check(acl: &Acl) -> Result<(), ControllerError> {
    let Some(resource_type) = AclResourceType::from_code(acl.resource_type()) else {
        return Err(invalid(format!("Invalid resourceType {}", acl.resource_type())));
    };
    if AclPatternType::from_code(acl.pattern_type()).is_none() {
        return Err(invalid(format!(
            "Invalid patternType {}: an ACL must be LITERAL or PREFIXED",
            acl.pattern_type()
        )));
    }
    if AclOperation::from_code(acl.operation()).is_none() {
        return Err(invalid(format!("Invalid operation {}", acl.operation())));
    }
    if AclPermission::from_code(acl.permission_type()).is_none() {
        return Err(invalid(format!("Invalid permissionType {}", acl.permission_type())));
    }
    if acl.resource_name().is_empty() {
        return Err(invalid("Resource name should not be empty"));
    }
    if acl.resource_name().len() > MAX_NAME_BYTES {
        return Err(invalid(format!("Resource name is longer than {MAX_NAME_BYTES} bytes")));
    }
    if resource_type == AclResourceType::Cluster && acl.resource_name() != CLUSTER_NAME {
        return Err(invalid(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
        )));
    }
    if !acl.has_valid_host() {
        return Err(invalid(format!(
            "`{}` is not a valid host: use *, an IP address or a network such as 10.0.0.0/8",
            acl.host()
        )));
    }
    if !acl.principal().contains(':') {
        return Err(invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal \
             type from the principal name)",
            acl.principal()
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use milena_protocol::acl::WILDCARD;
    use milena_protocol::metadata_record::{AccessControlEntryRecord, FeatureLevelRecord};

    use super::*;
    use crate::authorization::PatternFilter;

    fn record(id: u128, principal: &str, topic: &str) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            resource_type: AclResourceType::Topic.code(),
            resource_name: topic.into(),
            pattern_type: AclPatternType::Literal.code(),
            principal: principal.into(),
            host: WILDCARD.into(),
            operation: AclOperation::Read.code(),
            permission_type: AclPermission::Allow.code(),
        }
    }

    fn acl(id: u128, principal: &str, topic: &str) -> Acl {
        Acl::from(&record(id, principal, topic))
    }

    fn create(controller: &mut Controller, acls: Vec<Acl>) -> Vec<Result<AclCreation, ErrorCode>> {
        let ControllerDecision { records, response } = controller.create_acls(acls);
        controller.replay_next(&records);
        response.into_iter().map(|result| result.map_err(|rejected| rejected.code)).collect()
    }

    fn filter(principal: Option<&str>, topic: Option<&str>) -> AclFilter {
        AclFilter {
            resource_type: None,
            resource_name: topic.map(Into::into),
            pattern: PatternFilter::Any,
            principal: principal.map(Into::into),
            host: None,
            operation: None,
            permission: None,
        }
    }

    /// Repeating a command must not create duplicates, which a deletion by id would leave behind.
    #[test]
    fn an_entry_is_created_once() {
        let mut controller = Controller::empty();
        let requested = vec![acl(1, "User:a", "t"), acl(2, "User:a", "t"), acl(3, "User:b", "t")];
        let (added, existed) = (Ok(AclCreation::Added), Ok(AclCreation::Existed));
        assert_eq!(create(&mut controller, requested), [added, existed, added]);
        assert_eq!(create(&mut controller, vec![acl(4, "User:b", "t")]), [existed]);
        assert_eq!(controller.image().acls().len(), 2);
    }

    /// A node without support for networks would ignore such a DENY.
    #[test]
    fn networks_wait_for_the_level_of_the_cluster() {
        let mut controller = Controller::empty();
        let network = |host: &str| {
            let record = AccessControlEntryRecord { host: host.into(), ..record(1, "User:a", "t") };
            vec![Acl::from(&record)]
        };
        let rejected = create(&mut controller, network("10.0.0.0/8"));
        assert_eq!(rejected, [Err(ErrorCode::UNSUPPORTED_VERSION)]);
        let level = FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: 32 };
        controller.replay_next(&[level.into()]);
        assert_eq!(create(&mut controller, network("10.0.0.0/8")), [Ok(AclCreation::Added)]);
        for host in ["10.0.0.0/33", "a/b", ""] {
            let rejected = create(&mut controller, network(host));
            assert_eq!(rejected, [Err(ErrorCode::INVALID_REQUEST)], "{host:?}");
        }
    }

    /// An ACL that can never match is rejected without affecting the rest of the request.
    #[test]
    fn senseless_entries_are_rejected_alone() {
        let mut controller = Controller::empty();
        let broken: [fn(&mut AccessControlEntryRecord); 8] = [
            |acl| acl.resource_type = 1,
            |acl| acl.pattern_type = 2,
            |acl| acl.operation = 1,
            |acl| acl.permission_type = 1,
            |acl| acl.resource_name = "".into(),
            |acl| acl.resource_name = "x".repeat(5000).into(),
            |acl| acl.resource_type = AclResourceType::Cluster.code(),
            |acl| acl.principal = "alice".into(),
        ];
        let mut requested = vec![acl(1, "User:a", "t")];
        requested.extend(broken.iter().zip(2..).map(|(spoil, id)| {
            let mut record = record(id, "User:a", "u");
            spoil(&mut record);
            Acl::from(&record)
        }));
        let results = create(&mut controller, requested);
        assert_eq!(results[0], Ok(AclCreation::Added));
        assert!(
            results[1..].iter().all(|it| *it == Err(ErrorCode::INVALID_REQUEST)),
            "{results:?}"
        );
        assert_eq!(controller.image().acls().len(), 1);
    }

    /// Each filter reports exactly the ACLs that it deleted, and each removal is written once.
    #[test]
    fn each_filter_names_what_it_deletes() {
        let mut controller = Controller::empty();
        let requested = vec![acl(1, "User:a", "t"), acl(2, "User:b", "t"), acl(3, "User:b", "u")];
        create(&mut controller, requested);
        let filters =
            [filter(None, Some("t")), filter(Some("User:b"), None), filter(Some("User:c"), None)];
        let ControllerDecision { records, response } = controller.delete_acls(&filters);
        let ids = response.unwrap().into_iter().map(|acls| {
            let mut ids: Vec<Uuid> = acls.iter().map(|acl| acl.id()).collect();
            ids.sort_unstable();
            ids
        });
        let expected = [vec![1, 2], vec![2, 3], vec![]]
            .map(|ids: Vec<u128>| ids.into_iter().map(Uuid::from_u128).collect::<Vec<_>>());
        assert!(ids.eq(expected));
        assert_eq!(records.len(), 3);
    }

    /// A single request must not stall the controller or exceed a metadata log batch.
    #[test]
    fn ten_thousand_entries_are_the_most() {
        let mut controller = Controller::empty();
        let many = |ids: std::ops::Range<u128>| {
            ids.map(|id| acl(id, "User:a", &format!("t{id}"))).collect::<Vec<_>>()
        };
        assert!(create(&mut controller, many(0..10_001)).iter().all(Result::is_err));
        assert!(create(&mut controller, many(0..10_000)).iter().all(Result::is_ok));
        let all = [filter(None, None)];
        assert_eq!(controller.delete_acls(&all).records.len(), 10_000);
        create(&mut controller, many(10_000..10_001));
        let ControllerDecision { records, response } = controller.delete_acls(&all);
        assert_eq!(response.unwrap_err().code, ErrorCode::INVALID_REQUEST);
        assert!(records.is_empty());
    }
}
