//! Configuration: the declared keys, their valid values, and the effective values.
//!
//! A broker's value comes from its own dynamic override, else from the override of all brokers,
//! else from its static configuration, else from the default. A topic's value is its own override,
//! else that of its broker synonym, for which [`shared_settings`] rank above the default.
//! Among keys with different units, milliseconds win over minutes,
//! and minutes over hours.
//!
//! **To add a key**, add a row to the file for its subject: [`broker_keys`], [`topic_keys`],
//! [`group_keys`] or [`client_metrics_keys`]. The row contains the name, type, default, valid
//! values and update mode; its doc comment is the description for users. Then read the key where it
//! takes effect: `resolver.broker(broker_keys::NUM_PARTITIONS)`, `resolver.topic(name,
//! topic_keys::RETENTION_MS)` or, if it is fixed at startup, `config.get(broker_keys::NODE_ID)`.
//! Validation, `milena config explain`, DescribeConfigs and `docs/reference/configuration.md` are
//! derived from the row; `UPDATE=1 cargo test --workspace --lib configuration_page` regenerates
//! the page. Mark a key that Kafka does not list as `unlisted`; for any other, update the number of
//! Kafka's keys in the test in `table.rs`.
//!
//! **To implement a key of Kafka that has no effect yet**, remove `without_effect` or `protects`
//! from its row and read its value. Rules that involve several keys are in `rules`.

pub mod broker_keys;
pub mod client_metrics_keys;
mod constraint;
mod declaration;
mod describe;
pub mod group_keys;
mod hints;
mod key;
mod kind;
pub mod listener_settings;
mod min_in_sync;
mod offset_reset;
pub mod protection;
pub mod provider_reference;
pub mod queues;
mod reasons;
mod resolve;
mod retention;
mod rules;
mod schema_validation;
mod secret;
pub mod shared_settings;
mod source;
mod static_values;
mod table;
mod tiering;
pub mod topic_keys;
mod undo;
mod values;

pub use constraint::ValueConstraint;
pub use declaration::{ConfigDeclaration, ConfigEffect, ConfigUpdateMode, ConfigValueError};
pub use describe::{
    ConfigDescription, ConfigSynonym, TopicDescriber, describe_broker, describe_client_metrics,
    describe_group_of,
};
pub use hints::{key_hint, meant_key};
pub use key::ConfigKey;
pub use kind::ConfigType;
pub use min_in_sync::{MinInSync, SAFE_REPLICATION_FACTOR, min_in_sync};
pub use offset_reset::ShareOffsetReset;
pub use resolve::ConfigResolver;
pub use retention::retains_after_write;
pub use rules::{BrokenRule, broken_group_rules, broken_rules};
pub use schema_validation::schema_validation;
pub use secret::{HIDDEN, Secret};
pub use source::ConfigValueSource;
pub use static_values::StaticValues;
pub use table::{
    broker, client_metrics, group, of_brokers, of_client_metrics, of_groups, of_topics, topic,
};
pub use tiering::TopicTiering;
pub(crate) use tiering::{BUCKET_OWNER_KEY, SWITCHED_OFF_KEY};
pub(crate) use undo::check_undo_keys;
pub use undo::{CleanupHold, RemovalUndo, undo_ms, undo_ms_with};
pub use values::{
    AssignorKind, BalanceMode, CleanupPolicy, CompressionType, ConfigValue, GroupMigrationPolicy,
    HostLimit, RecordValidation, ReplicaSelector, SubjectNameStrategy, elements, trimmed,
};
