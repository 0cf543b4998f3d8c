//! Reads of subjects, versions and ids. Lists have only what the caller may see.

use std::sync::Arc;

use serde_json::json;

use super::access::{self, Access, sees};
use super::error::{Operation, Outcome, RegistryError, code};
use super::request::{Deleted, Page, TextForm, VersionId};
use super::response::{Response, SchemaView, SubjectVersion};
use super::sorted_list::Items;
use super::state::{Damage, Registry};
use super::version::Version;
use super::work::Work;
use crate::context;
use crate::payload::{SchemaId, format_uuid};

/// The maximum size of the schemas in a response, in bytes.
const MAX_LISTED_BYTES: usize = 64 << 20;

impl Registry {
    /// Returns the latest version of a subject that is not deleted.
    ///
    /// # Errors
    /// If a later version is damaged.
    pub fn latest(&self, subject: &str) -> Result<Option<&Arc<Version>>, RegistryError> {
        let latest = self.versions(subject).rfind(|version| !version.is_deleted);
        let after = latest.map_or(0, |version| version.number);
        match self.damaged_versions(subject).find(|(number, it)| it.may_be_live && *number > after)
        {
            Some((number, damage)) => Err(damaged(subject, number, damage)),
            None => Ok(latest),
        }
    }

    pub(super) fn requested_version(
        &self,
        subject: &str,
        version: VersionId,
        deleted: Deleted,
    ) -> Result<&Arc<Version>, RegistryError> {
        let mut admitted = self.versions(subject).filter(|it| deleted.admits(it.is_deleted));
        let VersionId::Number(number) = version else {
            // A soft-deleted version is the latest only if there is no other.
            let live = self.latest(subject)?.filter(|_| deleted != Deleted::Only);
            let latest = live.or_else(|| admitted.next_back());
            return latest.ok_or_else(|| RegistryError::no_subject(subject));
        };
        if let Some(found) =
            self.version(subject, number).filter(|it| deleted.admits(it.is_deleted))
        {
            return Ok(found);
        }
        Err(match self.damaged_versions(subject).find(|it| it.0 == number) {
            Some((_, damage)) => damaged(subject, number, damage),
            None if admitted.next_back().is_some() => RegistryError::no_version(number),
            None => RegistryError::no_subject(subject),
        })
    }

    pub(super) fn list_contexts(&self, page: Page, access: Access<'_>) -> Response {
        let mut names = vec![context::DEFAULT.to_owned()];
        let qualified = self.versions.range(&|it| prefix_order(&it.subject, ":."));
        for version in qualified {
            if names.last().is_none_or(|last| last != version.context())
                && sees(access, &version.subject)
            {
                names.push(version.context().to_owned());
            }
        }
        names.sort();
        names.dedup();
        Response::Names(page.of(names.into_iter()))
    }

    pub(super) fn list_subjects(
        &self,
        prefix: &str,
        deleted: Deleted,
        page: Page,
        access: Access<'_>,
    ) -> Response {
        let versions = self.with_prefix(prefix);
        let subjects = versions.chunk_by(|left, right| left.subject == right.subject);
        let admitted = subjects.filter(|all| deleted.admits(all.iter().all(|it| it.is_deleted)));
        let names = admitted.filter_map(|all| Some(&all.first()?.subject));
        let names = page.of(names.filter(|name| sees(access, name)));
        Response::Names(names.into_iter().map(ToString::to_string).collect())
    }

    pub(super) fn list_schemas(
        &self,
        prefix: &str,
        (deleted, is_latest_only): (Deleted, bool),
        page: Page,
        access: Access<'_>,
    ) -> Outcome<Response> {
        let mut versions = self.with_prefix(prefix);
        versions.retain(|version| deleted.admits(version.is_deleted));
        let subjects = versions.chunk_by(|left, right| left.subject == right.subject);
        let visible = subjects.filter(|all| all.iter().take(1).all(|it| sees(access, &it.subject)));
        let listed = visible.flat_map(|all| &all[if is_latest_only { all.len() - 1 } else { 0 }..]);
        let listed = page.of(listed);
        if listed.iter().map(|version| version.schema.bytes()).sum::<usize>() > MAX_LISTED_BYTES {
            let message = format!(
                "The schemas have more than {MAX_LISTED_BYTES} bytes. Use offset and limit."
            );
            return Err(RegistryError::new(code::TOO_LARGE, message).into());
        }
        Ok(Response::Schemas(listed.into_iter().map(|it| SchemaView::of_version(it)).collect()))
    }

    fn with_prefix(&self, prefix: &str) -> Vec<&Arc<Version>> {
        if let Some(start) = prefix.strip_prefix(":*:") {
            let all = self.versions.iter();
            return all.filter(|it| context::split(&it.subject).1.starts_with(start)).collect();
        }
        let (wanted, start) = (context::split(prefix).0, context::resolve(prefix, ""));
        let versions = self.versions.range(&|it| prefix_order(&it.subject, &start));
        versions.filter(|version| version.context() == wanted).collect()
    }

    pub(super) fn list_versions(
        &self,
        subject: &str,
        deleted: Deleted,
        page: Page,
    ) -> Outcome<Response> {
        let versions = self.versions(subject).filter(|it| deleted.admits(it.is_deleted));
        if versions.clone().next().is_none() {
            self.latest(subject)?;
            return Err(RegistryError::no_subject(subject).into());
        }
        Ok(Response::Numbers(page.of(versions.map(|version| version.number))))
    }

    pub(super) fn latest_with_metadata(
        &self,
        subject: &str,
        properties: &[(String, String)],
        deleted: Deleted,
    ) -> Result<&Arc<Version>, RegistryError> {
        self.requested_version(subject, VersionId::Latest, deleted)?;
        let has_all = |version: &Version| {
            let metadata = version.schema.metadata();
            properties.is_empty() || metadata.is_some_and(|it| it.has_properties(properties))
        };
        let found = self.versions(subject).rfind(|it| deleted.admits(it.is_deleted) && has_all(it));
        found.ok_or_else(|| RegistryError::new(code::SCHEMA_NOT_FOUND, "Schema not found"))
    }

    pub(super) fn list_referrers(
        &self,
        version: &Version,
        page: Page,
        access: Access<'_>,
    ) -> Response {
        let live = self.referrers(version).filter(|it| !it.is_deleted && sees(access, &it.subject));
        let mut ids: Vec<i32> = live.map(|referrer| referrer.id.cast_signed()).collect();
        ids.sort();
        ids.dedup();
        Response::Numbers(page.of(ids.into_iter()))
    }

    /// Returns one version with an id that the caller may read, and all that have the id.
    pub(super) fn readable_schema(
        &self,
        id: SchemaId,
        subject: &str,
        access: Access<'_>,
    ) -> Result<(&Arc<Version>, Items<'_, Arc<Version>>), RegistryError> {
        // An alias may lead to another context, where the id means another schema.
        let target = self.resolve_subject(subject);
        let is_alias = target != context::resolve(subject, "");
        let all = self.find(id, if is_alias { &target } else { subject });
        let first = all.clone().next().ok_or_else(|| self.no_schema(id))?;
        let readable = all.clone().find(|version| self.may_read(access, version));
        Ok((readable.ok_or_else(|| access::hidden(first))?, all))
    }

    fn no_schema(&self, id: SchemaId) -> RegistryError {
        let mut message = match id {
            SchemaId::Number(id) => format!("Schema {id} not found"),
            SchemaId::Guid(guid) => format!("Schema {} not found", format_uuid(guid)),
        };
        if let Some(offset) = self.damaged_offsets().min() {
            message += &format!("; it may be in the damaged record at offset {offset} of _schemas");
        }
        RegistryError::new(code::SCHEMA_NOT_FOUND, message)
    }

    pub(super) fn list_usages(
        &self,
        (id, subject): (u32, &str),
        (deleted, is_subjects_only): (Deleted, bool),
        page: Page,
        access: Access<'_>,
    ) -> Outcome<Response> {
        let (_, all) = self.readable_schema(SchemaId::Number(id), subject, access)?;
        let versions = all.filter(|it| deleted.admits(it.is_deleted) && sees(access, &it.subject));
        let mut usages: Vec<_> = versions
            .map(|it| SubjectVersion { subject: it.subject.to_string(), version: it.number })
            .collect();
        if !is_subjects_only {
            return Ok(Response::Usages(page.of(usages.into_iter())));
        }
        usages.dedup_by(|left, right| left.subject == right.subject);
        Ok(Response::Names(page.of(usages.into_iter().map(|usage| usage.subject))))
    }

    pub(super) fn list_ids(&self, guid: u128, page: Page, access: Access<'_>) -> Outcome<Response> {
        let (_, all) = self.readable_schema(SchemaId::Guid(guid), "", access)?;
        let readable = all.filter(|version| self.may_read(access, version));
        let mut ids: Vec<_> = readable.map(|version| (version.context(), version.id)).collect();
        ids.sort();
        ids.dedup();
        let ids = ids.into_iter().map(|(context, id)| json!({"context": context, "id": id}));
        Ok(Response::Json(page.of(ids).into()))
    }

    /// Completes a view of a version with its text in the requested form.
    pub(super) fn present(
        &self,
        version: &Version,
        mut view: SchemaView,
        form: &TextForm,
        work: &mut Work<'_>,
    ) -> Outcome<Response> {
        if let Some(format) = &form.format
            && let Ok(definition) = self.parse(version.text(), work)?
            && let Some(text) = definition.formatted(format)
        {
            view.schema = Some(text);
        }
        Ok(match form.is_bare {
            true => Response::Text(view.schema.unwrap_or_default()),
            false => Response::Schema(Box::new(view)),
        })
    }

    /// Passes on the result of a search in a subject, if the caller may learn it.
    pub(super) fn disclose<'a>(
        &self,
        subject: &str,
        found: Result<&'a Arc<Version>, RegistryError>,
        access: Access<'_>,
    ) -> Result<&'a Arc<Version>, RegistryError> {
        match found {
            Ok(version) if self.may_read(access, version) => Ok(version),
            Err(error) if sees(access, subject) => Err(error),
            _ => Err(access::denial(Operation::Describe, subject)),
        }
    }
}

fn prefix_order(subject: &str, prefix: &str) -> std::cmp::Ordering {
    if subject.starts_with(prefix) { std::cmp::Ordering::Equal } else { subject.cmp(prefix) }
}

fn damaged(subject: &str, number: i32, damage: &Damage) -> RegistryError {
    let message = format!(
        "Version {number} of subject '{subject}' cannot be used: its record at offset {} of \
         _schemas is damaged, or has the id of another schema. Delete that version.",
        damage.offset
    );
    RegistryError::new(code::STORE, message)
}
