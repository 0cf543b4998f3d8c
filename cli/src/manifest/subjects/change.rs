//! One change of a schema registry.

use milena_schemas::registry::{Mode, SchemaView};

use crate::output::CliResult;
use crate::schema::registry::{Pending, Registry, Settings};
use crate::schema::warnings::warn_of_schema;

#[derive(Debug)]
pub enum SchemaChange {
    /// `new` has only the settings that change.
    Configure {
        scope: String,
        old: Settings,
        new: Settings,
    },
    SetMode {
        scope: String,
        old: Option<Mode>,
        new: Mode,
    },
    Register(Box<Registration>),
    /// A soft delete.
    Delete {
        subject: String,
        number: i32,
    },
}

#[derive(Debug)]
pub struct Registration {
    pub subject: String,
    pub schema: SchemaView,
    /// The number that the version will get.
    pub number: i32,
    /// The id with which it is imported; `None` if the registry assigns one.
    pub id: Option<u32>,
    /// The subject's own mode, to which it returns after an import.
    pub own_mode: Option<Mode>,
    /// Whether it is soft-deleted at once, so that only its id resolves.
    pub is_deleted: bool,
}

impl SchemaChange {
    pub async fn make(&self, registry: &Registry) -> CliResult {
        match self {
            Self::Configure { scope, new, .. } => registry.configure(scope, new).await,
            Self::SetMode { scope, new, .. } => registry.set_mode(scope, Some(*new), true).await,
            Self::Register(registration) => registration.make(registry).await,
            Self::Delete { subject, number } => {
                registry.delete(subject, Some(*number), false).await
            }
        }
    }
}

impl Registration {
    async fn make(&self, registry: &Registry) -> CliResult {
        let subject = &self.subject;
        match self.id {
            Some(id) => self.import(registry, id).await?,
            None => registry.register(subject, &self.schema, false).await.map(drop)?,
        }
        warn_of_schema(registry, subject, &self.schema, &Pending::new()).await;
        if self.is_deleted {
            registry.delete(subject, Some(self.number), false).await?;
        }
        Ok(())
    }

    /// Only this subject is in the mode IMPORT, and only for one request.
    async fn import(&self, registry: &Registry, id: u32) -> CliResult {
        let subject = &self.subject;
        registry.set_mode(subject, Some(Mode::Import), true).await.map_err(|error| {
            error.with_next_step("keeping ids needs the mode IMPORT, and --new-ids does not")
        })?;
        let schema = SchemaView { id: Some(id), version: Some(self.number), ..self.schema.clone() };
        let imported = registry.register(subject, &schema, false).await;
        registry.set_mode(subject, self.own_mode, true).await.map_err(|error| {
            error.with_left_behind(format!(
                "{subject} is still in the mode IMPORT; change that with `milena schema mode`"
            ))
        })?;
        imported.map(drop)
    }
}
