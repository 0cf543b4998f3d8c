//! The log levels of this broker as a configurable resource (type 8, KIP-412), for
//! `kafka-configs --entity-type broker-loggers`.
//!
//! The receiving broker handles the request itself: levels are not in the metadata, and last until
//! its process exits.

use milena_protocol::api::describe_configs::DescribeConfigsConfig;
use milena_protocol::api::incremental_alter_configs::IncrementalAlterConfigsConfig;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

use crate::telemetry::levels::{LOGGERS, LogLevel, ROOT};
use crate::telemetry::logging;

/// The type of the resource.
pub const BROKER_LOGGER: i8 = 8;
/// The source that DescribeConfigs names for a log level.
const DYNAMIC_BROKER_LOGGER: i8 = 6;

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The error code and message of a rejected change.
type LoggerChangeError = (ErrorCode, String);

/// Returns the level of each requested logger.
pub fn describe(wanted: Option<&[Text]>) -> Vec<DescribeConfigsConfig> {
    let is_wanted = |logger: &str| wanted.is_none_or(|names| names.iter().any(|it| it == logger));
    let levels = logging::levels().map(|levels| levels.all()).unwrap_or_default();
    levels
        .into_iter()
        .filter(|(logger, _)| is_wanted(logger))
        .map(|(logger, level)| DescribeConfigsConfig {
            name: logger.into(),
            value: Some(level.name().into()),
            config_source: DYNAMIC_BROKER_LOGGER,
            ..Default::default()
        })
        .collect()
}

/// Changes all named levels, or none if one is rejected. `report` is called before each change,
/// because the new level might suppress the log line.
///
/// # Errors
/// INVALID_REQUEST for another broker or an unsupported operation, INVALID_CONFIG for an unknown
/// logger or level.
pub fn alter(
    node: NodeId,
    resource_name: &str,
    changes: &[IncrementalAlterConfigsConfig],
    validate_only: bool,
    report: impl Fn(String),
) -> Result<(), LoggerChangeError> {
    check_node(node, resource_name)?;
    let changes = changes.iter().map(change).collect::<Result<Vec<_>, _>>()?;
    let Some(levels) = logging::levels().filter(|_| !validate_only) else {
        return Ok(());
    };
    for (logger, level) in &changes {
        let level = level.map_or("startup level", LogLevel::name);
        warn!(logger, level, "log level changed");
        report(format!("{logger}={level}"));
    }
    levels.change(&changes);
    Ok(())
}

fn check_node(node: NodeId, resource_name: &str) -> Result<(), LoggerChangeError> {
    let message = match resource_name.parse::<i32>() {
        Ok(id) if id == node.0 => return Ok(()),
        Ok(id) => format!("Unexpected node id. Expected {node}, but received {id}"),
        Err(_) => format!("Node id must be an integer, but it is: {resource_name}"),
    };
    Err((ErrorCode::INVALID_REQUEST, message))
}

/// Returns the logger to change and its new level; `None` restores its level at startup.
fn change(
    requested: &IncrementalAlterConfigsConfig,
) -> Result<(&'static str, Option<LogLevel>), LoggerChangeError> {
    let invalid = |message: String| Err((ErrorCode::INVALID_REQUEST, message));
    let name = &*requested.name;
    match requested.config_operation {
        SET => {
            let logger = find(name)?;
            let value = requested.value.as_deref().unwrap_or_default();
            let level = LogLevel::of_name(value).ok_or_else(|| {
                let levels = LogLevel::ALL.map(|(name, _)| name).join(", ");
                let message = format!(
                    "Cannot set the log level of {name} to {value} as it is not a supported log \
                     level. Valid log levels are {levels}"
                );
                (ErrorCode::INVALID_CONFIG, message)
            })?;
            Ok((logger, Some(level)))
        }
        DELETE if find(name)? == ROOT => {
            invalid(format!("Removing the log level of the {ROOT} logger is not allowed"))
        }
        DELETE => Ok((find(name)?, None)),
        APPEND => invalid("APPEND operation is not allowed for the BROKER_LOGGER resource".into()),
        SUBTRACT => {
            invalid("SUBTRACT operation is not allowed for the BROKER_LOGGER resource".into())
        }
        other => invalid(format!(
            "Unknown operation type {other} is not allowed for the BROKER_LOGGER resource"
        )),
    }
}

fn find(name: &str) -> Result<&'static str, LoggerChangeError> {
    let logger = LOGGERS.iter().find(|logger| **logger == name).copied();
    logger.ok_or_else(|| {
        let message = format!("Logger {name} does not exist! There are {}", LOGGERS.join(", "));
        (ErrorCode::INVALID_CONFIG, message)
    })
}
