//! The entry points: they authorize a request, and pass it to its rules.

use serde_json::json;

use super::access::{self, Access, topic_of};
use super::batch::{Batch, Decision, IdEvidence};
use super::config::Mode;
use super::error::{Operation, Outcome, Permission, RegistryError, Stop, code};
use super::request::{Change, Deleted, Query, Request, VersionId};
use super::response::{Response, SchemaView};
use super::state::Registry;
use super::work::Work;
use crate::context;
use crate::payload::SchemaId;

/// What a request needs next.
#[derive(Clone, Debug)]
pub enum Step {
    Done(Response),
    /// Repeat it with [`Work::blocking`].
    Block,
    /// It is authorized, and its subject and references are resolved: [`Registry::decide`] it.
    Decide(Change),
}

/// How current the state must be for a successful response. An error always needs the latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    Any,
    /// The latest, unless the leader is unavailable.
    Preferred,
    Latest,
}

impl Registry {
    pub fn freshness(&self, request: &Request) -> Freshness {
        match request {
            // The subject may have just got this id in another context.
            Request::Query(Query::Schema { id: id @ SchemaId::Number(_), subject, .. })
                if !subject.is_empty()
                    && !subject.starts_with(":.")
                    && self.find_in_subject(*id, subject).is_none() =>
            {
                Freshness::Preferred
            }
            Request::Query(Query::Constant(_) | Query::Schema { .. }) => Freshness::Any,
            // Deserializers read references like this.
            Request::Query(Query::Version {
                version: VersionId::Number(_),
                deleted: Deleted::Included,
                ..
            }) => Freshness::Preferred,
            _ => Freshness::Latest,
        }
    }

    /// Authorizes a request, and serves it unless it needs records.
    ///
    /// # Errors
    /// The response to a request that is rejected.
    pub fn respond(
        &self,
        request: &Request,
        access: Access<'_>,
        work: &mut Work<'_>,
    ) -> Result<Step, RegistryError> {
        let step = match request {
            Request::Query(query) => self.query(query, access, work).map(Step::Done),
            Request::Change(change) => self.admit(change, access, work),
        };
        match step {
            Ok(step) => Ok(step),
            Err(Stop::WouldBlock) => Ok(Step::Block),
            Err(Stop::Rejected(error)) => Err(error),
        }
    }

    /// Decides a change from [`Step::Decide`], which may come from an earlier state. The registry
    /// grows only while it uses less than `max_bytes`. Needs [`Work::blocking`].
    ///
    /// # Errors
    /// The response to a change that is rejected.
    pub fn decide(
        &self,
        change: &Change,
        evidence: &IdEvidence,
        max_bytes: usize,
        work: &mut Work<'_>,
    ) -> Result<Decision, RegistryError> {
        let mut batch = Batch::new(self, evidence);
        let response = match change {
            Change::Register { subject, schema, normalizes } => {
                match self.register((subject, schema), *normalizes, &mut batch, work) {
                    Ok(response) => response,
                    Err(Stop::Rejected(error)) => return Err(error),
                    Err(Stop::WouldBlock) => unreachable!("a decision may block"),
                }
            }
            Change::DeleteSubject { subject, is_permanent } => {
                self.delete_subject(subject, *is_permanent, &mut batch)?
            }
            Change::DeleteVersion { subject, version, is_permanent } => {
                self.delete_version((subject, *version), *is_permanent, &mut batch)?
            }
            Change::SetConfig { scope, config } => self.set_config(scope, config, &mut batch)?,
            Change::DeleteConfig { scope } => self.delete_config(scope, &mut batch)?,
            Change::SetMode { scope, mode, is_forced } => {
                self.set_mode(scope, (*mode, *is_forced), &mut batch)?
            }
            Change::DeleteMode { scope } => self.delete_mode(scope, &mut batch)?,
            Change::ReserveIds => return Ok(batch.with_checkpoint(Response::Json(json!({})))),
        };
        let decision = batch.finish(response);
        if self.bytes >= max_bytes && !decision.records.is_empty() && self.grows_by(change) {
            let message = format!(
                "The registry is full: it uses {} bytes. Delete schemas permanently, or raise \
                 milena.schema.registry.max.bytes.",
                self.bytes
            );
            return Err(RegistryError::new(code::TOO_LARGE, message));
        }
        Ok(decision)
    }

    /// An existing mode can always be changed, because that may be needed to delete schemas.
    fn grows_by(&self, change: &Change) -> bool {
        match change {
            Change::Register { .. } | Change::SetConfig { .. } => true,
            Change::SetMode { scope, .. } => !scope.is_empty() && self.own_mode(scope).is_none(),
            _ => false,
        }
    }

    fn query(&self, query: &Query, access: Access<'_>, work: &mut Work<'_>) -> Outcome<Response> {
        let visible = |name: &str| {
            let subject = self.resolve_subject(name);
            access::check(access, Operation::Describe, &subject).map(|()| subject)
        };
        // The settings of contexts are defaults, which anyone may read.
        let visible_scope = |scope: &str| match topic_of(scope) {
            Some(_) => access::check(access, Operation::Describe, scope),
            None => Ok(()),
        };
        if query.visits_many_versions() {
            work.allow_visits(self.versions.len())?;
        }
        let (version, form) = match query {
            Query::Constant(value) => return Ok(Response::Json(value.clone())),
            Query::Contexts { page } => return Ok(self.list_contexts(*page, access)),
            Query::Subjects { prefix, deleted, page } => {
                return Ok(self.list_subjects(prefix, *deleted, *page, access));
            }
            Query::Schemas { prefix, deleted, is_latest_only, page } => {
                work.allow_bytes(self.bytes)?;
                return self.list_schemas(prefix, (*deleted, *is_latest_only), *page, access);
            }
            Query::Versions { subject, deleted, page } => {
                return self.list_versions(&visible(subject)?, *deleted, *page);
            }
            Query::ReferencedBy { subject, version, page } => {
                let found = self.requested_version(&visible(subject)?, *version, Deleted::Included);
                return Ok(self.list_referrers(found?, *page, access));
            }
            Query::Usages { id, subject, deleted, is_subjects_only, page } => {
                let shown = (*deleted, *is_subjects_only);
                return self.list_usages((*id, subject), shown, *page, access);
            }
            Query::GuidIds { guid, page } => return self.list_ids(*guid, *page, access),
            Query::Compatibility { subject, version, schema, is_verbose } => {
                let (subject, is_verbose) = (visible(subject)?, *is_verbose);
                work.allow_bytes(self.document_bytes(&subject))?;
                let schema = self.complete(&subject, schema, access, work)?;
                let messages =
                    self.check_compatibility((&subject, *version), (&schema, is_verbose), work)?;
                return Ok(Response::Compatibility { messages, is_verbose });
            }
            Query::Config { scope, inherits } => {
                visible_scope(scope)?;
                return Ok(self.read_config(scope, *inherits)?);
            }
            Query::Mode { scope, inherits } => {
                visible_scope(scope)?;
                return Ok(self.read_mode(scope, *inherits)?);
            }
            Query::Schema { id, subject, form, has_max_id } => {
                let (version, _) = self.readable_schema(*id, subject, access)?;
                let max_id = has_max_id.then(|| self.highest_id(version.context()));
                let view = SchemaView { max_id, ..SchemaView::of_schema(&version.schema) };
                return self.present(version, view, form, work);
            }
            Query::Version { subject, version, deleted, form } => {
                let subject = self.resolve_subject(subject);
                let found = self.requested_version(&subject, *version, *deleted);
                (self.disclose(&subject, found, access)?, form)
            }
            Query::WithMetadata { subject, properties, deleted, form } => {
                let subject = visible(subject)?;
                work.allow_bytes(self.document_bytes(&subject))?;
                (self.latest_with_metadata(&subject, properties, *deleted)?, form)
            }
            Query::Lookup { subject, schema, deleted, form } => {
                let subject = self.resolve_subject(subject);
                (self.look_up(&subject, (schema, *deleted), access, work)?, form)
            }
        };
        self.present(version, SchemaView::of_version(version), form, work)
    }

    fn admit(&self, change: &Change, access: Access<'_>, work: &mut Work<'_>) -> Outcome<Step> {
        if let Change::Register { subject, schema, normalizes } = change {
            let subject = self.resolve_subject(subject);
            let allowed = access::check(access, Operation::Write, &subject);
            if allowed.is_err() && !self.may_search(access, &subject) {
                allowed.clone()?;
            }
            // Serializers register a schema's references too, which is only a read if they exist.
            let found = self
                .complete(&subject, schema, access, work)
                .and_then(|schema| Ok((self.already_registered(&subject, &schema, work)?, schema)));
            return match (found, allowed) {
                (Err(Stop::WouldBlock), _) => Err(Stop::WouldBlock),
                (Ok((Some((version, response)), _)), allowed)
                    if allowed.is_ok() || self.may_read(access, version) =>
                {
                    Ok(Step::Done(response))
                }
                (_, Err(denial)) => Err(denial.into()),
                (found, Ok(())) => {
                    let (schema, normalizes) = (found?.1.into_owned(), *normalizes);
                    Ok(Step::Decide(Change::Register { subject, schema, normalizes }))
                }
            };
        }
        let mut change = change.clone();
        match &mut change {
            Change::DeleteSubject { subject, .. } | Change::DeleteVersion { subject, .. } => {
                *subject = self.resolve_subject(subject);
            }
            Change::SetConfig { scope, .. }
            | Change::DeleteConfig { scope }
            | Change::SetMode { scope, .. }
            | Change::DeleteMode { scope } => *scope = context::resolve(scope, ""),
            Change::Register { .. } | Change::ReserveIds => {}
        }
        let (operation, scope) = change.authorized_scope();
        access::check(access, operation, scope)?;
        Ok(Step::Decide(change))
    }
}

impl Query {
    fn visits_many_versions(&self) -> bool {
        matches!(
            self,
            Self::Contexts { .. }
                | Self::Subjects { .. }
                | Self::Usages { .. }
                | Self::GuidIds { .. }
                | Self::WithMetadata { .. }
        )
    }
}

impl Change {
    /// Returns the permission that it needs.
    pub fn permission(&self) -> Permission {
        let (operation, scope) = self.authorized_scope();
        Permission { operation, topic: topic_of(scope).map(str::to_owned) }
    }

    fn authorized_scope(&self) -> (Operation, &str) {
        match self {
            Self::Register { subject, .. } => (Operation::Write, subject),
            Self::DeleteSubject { subject, .. } | Self::DeleteVersion { subject, .. } => {
                (Operation::Delete, subject)
            }
            // An import chooses ids, which all subjects share.
            Self::SetMode { mode: Mode::Import, .. } | Self::ReserveIds => {
                (Operation::AlterConfigs, "")
            }
            Self::SetConfig { scope, .. }
            | Self::DeleteConfig { scope }
            | Self::SetMode { scope, .. }
            | Self::DeleteMode { scope } => (Operation::AlterConfigs, scope),
        }
    }
}
