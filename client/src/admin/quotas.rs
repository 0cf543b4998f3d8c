//! Quotas of users, client ids and addresses (KIP-546).

use std::collections::BTreeMap;
use std::fmt;

use milena_protocol::api::alter_client_quotas::{
    AlterClientQuotasEntity, AlterClientQuotasEntry, AlterClientQuotasOp, AlterClientQuotasRequest,
};
use milena_protocol::api::describe_client_quotas::{
    DescribeClientQuotasComponent, DescribeClientQuotasEntry, DescribeClientQuotasRequest,
};

use super::ask::Admin;
use crate::error::{BoxedResult, ClientError, Refused};

/// The type of entity that a quota applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaSubject {
    /// The authenticated user.
    User,
    /// The client id that an application sends.
    ClientId,
    /// The client's IP address.
    Ip,
}

impl QuotaSubject {
    /// All entity types.
    pub const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// Returns the name used in requests.
    pub const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }
}

/// The clients that share a quota: a user, a client id, both together, or an IP address. Each part
/// is a name, or `None` for the default that applies to those without a quota of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity(pub BTreeMap<QuotaSubject, Option<String>>);

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (subject, name)) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            match name {
                Some(name) => write!(f, "{comma}{} {name}", subject.name())?,
                None => write!(f, "{comma}default {}", subject.name())?,
            }
        }
        Ok(())
    }
}

/// The quotas of an entity: values by key, such as `producer_byte_rate`.
pub type Quotas = BTreeMap<String, f64>;

impl Admin {
    /// Returns all quotas, ordered by entity.
    ///
    /// # Errors
    /// When no broker responds, or the request is rejected.
    pub async fn quotas(&self) -> Result<Vec<(QuotaEntity, Quotas)>, ClientError> {
        self.matching_quotas(Vec::new(), false).await
    }

    /// Returns the quotas of one entity; empty if it has none of its own.
    ///
    /// # Errors
    /// When no broker responds, or the request is rejected.
    pub async fn quotas_of(&self, entity: &QuotaEntity) -> Result<Quotas, ClientError> {
        let component = |(subject, name): (&QuotaSubject, &Option<String>)| {
            let match_value = name.as_deref().map(Into::into);
            let match_type = if match_value.is_some() { 0 } else { 1 };
            let entity_type = subject.name().into();
            DescribeClientQuotasComponent { entity_type, match_type, match_value }
        };
        let components = entity.0.iter().map(component).collect();
        let found = self.matching_quotas(components, true).await?;
        Ok(found.into_iter().next().map(|(_, quotas)| quotas).unwrap_or_default())
    }

    fn matching_quotas(
        &self,
        components: Vec<DescribeClientQuotasComponent>,
        strict: bool,
    ) -> BoxedResult<'_, Vec<(QuotaEntity, Quotas)>> {
        Box::pin(async move {
            let request = DescribeClientQuotasRequest { components, strict };
            let response = self.client.ask_any(&request).await?;
            Refused::check(response.error_code, response.error_message.as_deref())
                .map_err(|rejected| rejected.of("the list of quotas"))?;
            let mut found: Vec<(QuotaEntity, Quotas)> =
                response.entries.iter().flatten().map(described).collect();
            found.sort_by(|(one, _), (other, _)| one.cmp(other));
            Ok(found)
        })
    }

    /// Changes the quotas of one entity atomically: a value sets a key, and `None` removes it. With
    /// `validate_only`, only validates the change.
    ///
    /// # Errors
    /// When the controller does not respond, or rejects the entity, a key or a value.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        self.alter_quotas_boxed(entity, changes, validate_only).await
    }

    fn alter_quotas_boxed<'a>(
        &'a self,
        entity: &'a QuotaEntity,
        changes: &'a [(String, Option<f64>)],
        validate_only: bool,
    ) -> BoxedResult<'a, ()> {
        Box::pin(async move {
            let part =
                |(subject, name): (&QuotaSubject, &Option<String>)| AlterClientQuotasEntity {
                    entity_type: subject.name().into(),
                    entity_name: name.as_deref().map(Into::into),
                };
            let op = |(key, value): &(String, Option<f64>)| AlterClientQuotasOp {
                key: key.as_str().into(),
                value: value.unwrap_or_default(),
                remove: value.is_none(),
            };
            let entry = AlterClientQuotasEntry {
                entity: entity.0.iter().map(part).collect(),
                ops: changes.iter().map(op).collect(),
            };
            let request = AlterClientQuotasRequest { entries: vec![entry], validate_only };
            let response = self.client.ask_controller(&request).await?;
            for result in &response.entries {
                Refused::check(result.error_code, result.error_message.as_deref())
                    .map_err(|rejected| rejected.of(format!("quotas of {entity}")))?;
            }
            Ok(())
        })
    }
}

/// Converts an entry to an entity with its quotas, omitting parts of unknown types.
fn described(entry: &DescribeClientQuotasEntry) -> (QuotaEntity, Quotas) {
    let parts = entry.entity.iter().filter_map(|part| {
        let subject = QuotaSubject::ALL.into_iter().find(|it| part.entity_type == it.name())?;
        Some((subject, part.entity_name.as_ref().map(ToString::to_string)))
    });
    let values = entry.values.iter().map(|value| (value.key.to_string(), value.value));
    (QuotaEntity(parts.collect()), values.collect())
}
