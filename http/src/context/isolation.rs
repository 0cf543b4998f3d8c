//! The isolation level, as query strings name it.

use milena_client::consumer::Isolation;
use serde::Deserialize;
use utoipa::ToSchema;

/// An isolation level.
#[derive(Clone, Copy, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    #[default]
    ReadCommitted,
    ReadUncommitted,
}

impl From<Level> for Isolation {
    fn from(level: Level) -> Self {
        match level {
            Level::ReadCommitted => Self::ReadCommitted,
            Level::ReadUncommitted => Self::ReadUncommitted,
        }
    }
}
