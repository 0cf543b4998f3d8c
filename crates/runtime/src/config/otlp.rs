//! Reads the settings and environment variables of the export to OpenTelemetry.

use milena_cluster::configs::{HIDDEN, broker_keys};

use super::error::ConfigProblem;
use super::reading::ConfigReader;
use super::settings::SettingSource;
use super::sources::ConfigSources;
use crate::telemetry::otlp::settings::{OtlpSettings, TlsVariableError, parse_endpoint};

/// The export settings. After an error, which is added to `reading`, nothing is exported.
pub(super) fn read(reading: &mut ConfigReader<'_>, sources: &ConfigSources) -> OtlpSettings {
    let (endpoint_key, ratio_key) =
        (broker_keys::MILENA_OTLP_ENDPOINT, broker_keys::MILENA_TRACES_SAMPLE_RATIO);
    let endpoint = match reading.get(endpoint_key).map(|url| parse_endpoint(&url)).transpose() {
        Ok(endpoint) => endpoint,
        Err(expected) => {
            reading.reject(endpoint_key.name(), expected.to_owned());
            return OtlpSettings::default();
        }
    };
    let ratio = reading.is_set(ratio_key.name()).then(|| reading.get(ratio_key));
    let logs = reading.get(broker_keys::MILENA_OTLP_LOGS);
    let lookup = |name: &str| sources.variable(name).map(str::to_owned);
    OtlpSettings::read(endpoint.as_ref(), ratio, &logs, &lookup).unwrap_or_else(|error| {
        let TlsVariableError { variable, expected } = error;
        reading.problems.push(ConfigProblem::Invalid {
            key: variable.clone(),
            shown: HIDDEN.to_owned(),
            source: SettingSource::Environment { variable },
            valid: expected,
        });
        OtlpSettings::default()
    })
}
