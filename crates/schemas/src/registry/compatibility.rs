//! Selects the versions with which a new schema must be compatible, and compares them.

use std::sync::Arc;

use super::config::Config;
use super::error::{Outcome, RegistryError};
use super::request::{SchemaBody, VersionId};
use super::state::Registry;
use super::version::Version;
use super::work::Work;
use crate::definition::{Definition, InvalidSchema};
use crate::stored::document::Document;

impl Registry {
    /// Returns why a schema is not compatible with a version, or with those that the level names.
    /// With `is_verbose`, an invalid schema is such a reason, and not an error.
    pub(super) fn check_compatibility(
        &self,
        (subject, version): (&str, Option<VersionId>),
        (schema, is_verbose): (&SchemaBody, bool),
        work: &mut Work<'_>,
    ) -> Outcome<Vec<String>> {
        let config = self.config(subject);
        let latest = self.latest(subject)?;
        let inherited = latest.and_then(|latest| latest.schema.metadata());
        let metadata = config.metadata(schema.metadata.as_ref().or(inherited));
        let earlier = match version {
            None => self.predecessors(subject, &config, metadata.as_ref()),
            Some(VersionId::Latest) => Vec::from_iter(latest),
            Some(VersionId::Number(number)) => {
                let live = self.version(subject, number).filter(|version| !version.is_deleted);
                vec![live.ok_or_else(|| RegistryError::no_version(number))?]
            }
        };
        let validated = match self.parse(schema.text(subject), work)? {
            Ok(new) => self.validate_new(subject, &new, &config, work)?.map(|()| new),
            Err(error) => Err(error),
        };
        match validated {
            Ok(new) => self.incompatibilities(&new, &earlier, &config, work),
            Err(error) if is_verbose => Ok(vec![RegistryError::invalid_schema(error).message]),
            Err(error) => Err(error.into()),
        }
    }

    /// Applies the rules that stored and imported schemas need not meet.
    pub(super) fn validate_new(
        &self,
        subject: &str,
        new: &Definition,
        config: &Config,
        work: &mut Work<'_>,
    ) -> Outcome<Result<(), InvalidSchema>> {
        let names = new.validate_names();
        if config.validate_new_schemas == Some(true) {
            return Ok(names.and_then(|()| new.validate_new()));
        }
        // A subject that has invalid names from another registry could not evolve otherwise.
        if names.is_err()
            && let Some(latest) = self.latest(subject)?
            && self.parse(latest.text(), work)?.is_ok_and(|old| old.validate_names().is_err())
        {
            return Ok(Ok(()));
        }
        Ok(names)
    }

    /// Returns the versions against which a new one with this metadata is checked, latest first.
    pub(super) fn predecessors(
        &self,
        subject: &str,
        config: &Config,
        metadata: Option<&Document>,
    ) -> Vec<&Arc<Version>> {
        let property = config.compatibility_group.as_deref();
        let group = |metadata: Option<&Document>| metadata?.property(property?);
        let own_group = group(metadata);
        let live = self.versions(subject).rev().filter(|version| !version.is_deleted);
        let in_group = live.filter(|version| group(version.schema.metadata()) == own_group);
        in_group.take(if config.level().is_transitive() { usize::MAX } else { 1 }).collect()
    }

    /// Returns the conflicts with the first of the earlier versions that has any.
    pub(super) fn incompatibilities(
        &self,
        new: &Definition,
        earlier: &[&Arc<Version>],
        config: &Config,
        work: &mut Work<'_>,
    ) -> Outcome<Vec<String>> {
        let (level, mut messages) = (config.level(), Vec::new());
        for version in earlier.iter().filter(|_| !level.directions().is_empty()) {
            match self.parse(version.text(), work)? {
                Ok(old) => {
                    for direction in level.directions() {
                        let budget = &mut work.budget;
                        let found =
                            new.incompatibilities(&old, *direction, config.policy(), budget);
                        messages.extend(found?.iter().map(ToString::to_string));
                    }
                    messages.dedup();
                }
                Err(error) => messages.push(format!(
                    "The old schema cannot be parsed: {error}. Delete it, or use the \
                     compatibility level NONE."
                )),
            }
            if !messages.is_empty() {
                let (number, level) = (version.number, level.name());
                messages.push(format!(
                    "The old schema is version {number}, and the compatibility level is {level}."
                ));
                break;
            }
        }
        Ok(messages)
    }
}
