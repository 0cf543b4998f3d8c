//! What the owners of a namespace may do.
//!
//! They reach records through ordinary ACLs, which the controller keeps in step with the
//! namespace. Only administration consults the namespace itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, WILDCARD,
};
use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::AccessControlEntryRecord;

use crate::authorization::{Acl, AclSubject, UserGroup};
use crate::metadata::image::{LETTER_NOTES_TOPIC, MetadataImage};
use crate::metadata::namespaces::{Namespace, Namespaces};
use crate::metadata::team_records;
use crate::tier::DeletedTopic;

/// With a topic's name, the transactional id that sends its dead letters back.
pub(super) const SEND_BACK_ID_PREFIX: &str = "milena-dead-letters-";
/// The resources that belong to a namespace by their names.
const OWNED_TYPES: [AclResourceType; 3] =
    [AclResourceType::Topic, AclResourceType::Group, AclResourceType::TransactionalId];

/// An ACL that allows an owner something, from all hosts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnerAcl {
    pub principal: String,
    pub resource_type: AclResourceType,
    pub pattern: AclPatternType,
    pub resource_name: String,
    pub operation: AclOperation,
}

impl OwnerAcl {
    pub(crate) fn with_id(&self, id: Uuid) -> Acl {
        Acl::from(&AccessControlEntryRecord {
            id,
            resource_type: self.resource_type.code(),
            resource_name: self.resource_name.as_str().into(),
            pattern_type: self.pattern.code(),
            principal: self.principal.as_str().into(),
            host: WILDCARD.into(),
            operation: self.operation.code(),
            permission_type: AclPermission::Allow.code(),
        })
    }
}

impl Namespace {
    /// The ACLs that all its owners have.
    pub fn owner_acls(&self) -> BTreeSet<OwnerAcl> {
        self.owners.iter().flat_map(|owner| self.acls_of(owner)).collect()
    }

    fn acls_of(&self, owner: &str) -> Vec<OwnerAcl> {
        use AclOperation::{All, Create, Write};
        use AclPatternType::{Literal, Prefixed};
        let acl = |resource_type, pattern, name: &str, operation| OwnerAcl {
            principal: owner.to_owned(),
            resource_type,
            pattern,
            resource_name: name.to_owned(),
            operation,
        };
        // No Read, which would show the notes of all teams. Fetch serves an owner its own.
        let notes = |operation| acl(AclResourceType::Topic, Literal, LETTER_NOTES_TOPIC, operation);
        let mut acls = Vec::from([Write, Create].map(notes));
        for prefix in &self.prefixes {
            acls.extend(OWNED_TYPES.map(|kind| acl(kind, Prefixed, prefix, All)));
            let send_back_ids = format!("{SEND_BACK_ID_PREFIX}{prefix}");
            acls.push(acl(AclResourceType::TransactionalId, Prefixed, &send_back_ids, Write));
        }
        acls
    }
}

impl Namespaces {
    /// The namespace whose owner has this ACL, if there is one.
    pub fn granting(&self, acl: &Acl) -> Option<&Arc<Namespace>> {
        self.owned_by(acl.principal()).find(|namespace| {
            let granted = namespace.acls_of(acl.principal());
            granted.iter().any(|it| it.with_id(Uuid::ZERO).equals_ignoring_id(acl))
        })
    }
}

/// The namespaces that one user owns, itself or through its groups.
#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// The user's principal.
    user: String,
    namespaces: Vec<Arc<Namespace>>,
}

impl Ownership {
    pub fn of(image: &MetadataImage, subject: &AclSubject<'_>) -> Self {
        let namespaces = image.namespaces();
        if namespaces.is_empty() {
            return Self::default();
        }
        let user = format!("{}:{}", subject.kind, subject.name);
        let groups = image.acls().members().groups_of(subject).map(|it| it.principal());
        let owned = groups.chain([&*user]).flat_map(|principal| namespaces.owned_by(principal));
        let mut owned = Vec::from_iter(owned.cloned());
        owned.sort_by(|one, other| one.name.cmp(&other.name));
        owned.dedup_by(|one, other| one.name == other.name);
        Self { user, namespaces: owned }
    }

    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// In the order of their names.
    pub fn namespaces(&self) -> &[Arc<Namespace>] {
        &self.namespaces
    }

    pub fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.iter().any(|namespace| namespace.name == name)
    }

    /// Whether a topic, a group or a transactional id with this name is in one of them.
    pub fn contains(&self, name: &str) -> bool {
        self.namespaces.iter().any(|namespace| namespace.contains(name))
    }

    /// Whether the user may create and delete an ACL. DENY entries remain the platform's.
    pub fn may_change(&self, acl: &Acl) -> bool {
        acl.allows() && has_owned_type(acl) && self.contains(acl.resource_name())
    }

    /// The namespace of an ACL's resource, if the ACL's principal owns it too. Only this user's own
    /// groups are known from a token.
    pub(crate) fn shared_with_principal(
        &self,
        image: &MetadataImage,
        acl: &Acl,
    ) -> Option<&Arc<Namespace>> {
        let namespace = self.namespaces.iter().find(|it| it.contains(acl.resource_name()))?;
        let (principal, members) = (acl.principal(), image.acls().members());
        let groups = principal.strip_prefix("User:").map_or(&[][..], |it| members.of_user(it));
        let mut principals = groups.iter().map(UserGroup::principal).chain([principal]);
        (principal == self.user || principals.any(|it| namespace.owners.contains(it)))
            .then_some(namespace)
    }

    /// Whether the user may see an ACL. Without the wider DENY entries, its list would show
    /// permissions that do not apply.
    pub fn may_see(&self, acl: &Acl) -> bool {
        let name = acl.resource_name();
        let covers = |prefix: &String| match acl.is_prefixed() {
            true => prefix.starts_with(name),
            false => name == WILDCARD,
        };
        let is_wider =
            || self.namespaces.iter().flat_map(|namespace| &namespace.prefixes).any(covers);
        has_owned_type(acl) && (self.contains(name) || acl.denies() && is_wider())
    }

    /// Whether the user may restore and purge the topics of this name. One that was deleted before
    /// the namespace had its name may hold the records of others.
    pub fn may_undo(&self, image: &MetadataImage, topic: &str) -> bool {
        let mut deleted = DeletedTopic::all(image).filter(|it| it.topic.name == topic);
        self.contains(topic)
            && !deleted.any(|it| team_records::is_earlier_topic(image, it.topic.id))
    }
}

fn has_owned_type(acl: &Acl) -> bool {
    OWNED_TYPES.iter().any(|kind| kind.code() == acl.resource_type())
}
