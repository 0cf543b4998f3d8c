//! What is exported and where to: Milena's settings, and where they are unset, the standard
//! `OTEL_*` variables (<https://opentelemetry.io/docs/specs/otel/protocol/exporter/>).
//!
//! Platforms set these variables for every container, so a value that Milena cannot use causes a
//! warning and does not stop the start. Only a certificate or key that cannot be used does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_auth::rustls::ClientConfig;
use milena_auth::text;
use milena_auth::tls::{CertificateStore, ClientTls, Identity, client_config};
use milena_client::http_client::HttpUrl;
use milena_client::http_client::header::{HeaderName, HeaderValue};
use milena_protocol::release;
use serde_json::{Value, json};

use super::attribute::attribute;
use super::environment::{OtelEnvironment, Variable};
use super::exporter::{ExportTarget, OtlpExporter, Protocol};
use super::logs::export::{LogExport, LogExports};
use super::sampler::{ParentRule, Sampling};
use crate::system::blocking_calls::check_may_block;

/// The port of OTLP over HTTP.
const DEFAULT_PORT: u16 = 4318;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest timeout. It also stands for 0, which means no limit in the specification.
const MAX_TIMEOUT: Duration = Duration::from_secs(600);
const DEFAULT_METRIC_INTERVAL: Duration = Duration::from_secs(60);
const MIN_METRIC_INTERVAL: Duration = Duration::from_millis(100);

/// The export of traces, metrics and logs. The default exports nothing.
#[derive(Clone, Debug, Default)]
pub struct OtlpSettings {
    /// The exporter of traces, if they are exported.
    pub traces: Option<Arc<OtlpExporter>>,
    /// The exporter of the metrics of this node and of its clients, if they are exported.
    pub metrics: Option<Arc<OtlpExporter>>,
    /// The exports of logs. Clones of the settings share their queues.
    pub logs: Arc<LogExports>,
    /// Which requests get a span.
    pub sampling: Sampling,
    /// The time between two exports of this node's metrics.
    pub metric_interval: Duration,
    /// Warnings about variables that are ignored. They quote no value.
    pub warnings: Vec<String>,
    resource_attributes: Vec<(String, String)>,
}

/// A variable for a certificate or key that cannot be used.
#[derive(Debug)]
pub struct TlsVariableError {
    pub variable: String,
    /// What it should be, and why it is not. The value is not quoted: it may be a key, and no path.
    pub expected: String,
}

/// Parses `milena.otlp.endpoint`, where `http://` without a port means port 4318.
///
/// # Errors
/// The valid values.
pub fn parse_endpoint(text: &str) -> Result<HttpUrl, &'static str> {
    let url = HttpUrl::parse(text).ok().filter(|_| !text.contains(['?', '#'])).ok_or(
        "http://HOST:PORT or https://HOST:PORT of a collector for OTLP over HTTP; credentials \
         belong in OTEL_EXPORTER_OTLP_HEADERS",
    )?;
    let authority = text.trim().split('/').nth(2).unwrap_or_default();
    let has_port = authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    Ok(if has_port || url.is_https() { url } else { url.with_port(DEFAULT_PORT) })
}

impl OtlpSettings {
    /// Combines `milena.otlp.endpoint`, `milena.traces.sample.ratio` and `milena.otlp.logs`, where
    /// they are set, with the environment. Reads certificate files, and opens no connection.
    pub fn read(
        endpoint: Option<&HttpUrl>,
        sample_ratio: Option<f64>,
        log_names: &[String],
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, TlsVariableError> {
        let mut environment = OtelEnvironment::new(lookup);
        let disabled = environment.get("OTEL_SDK_DISABLED");
        if environment.choice(disabled, &[("true", true), ("false", false)]) == Some(true) {
            return Ok(Self::default());
        }
        let mut exporter = |signal| {
            SignalReader { environment: &mut environment, signal, uses_options: true }
                .exporter(endpoint)
        };
        let (traces, metrics) = (exporter("TRACES")?, exporter("METRICS")?);
        let logs = read_logs(&mut environment, endpoint, log_names)?;
        if traces.is_none() && metrics.is_none() && logs.iter().next().is_none() {
            return Ok(Self { warnings: environment.warnings, ..Self::default() });
        }
        let sampling = match sample_ratio {
            Some(ratio) => Sampling { ratio, parent_rule: ParentRule::JoinRecorded },
            None => read_sampling(&mut environment).unwrap_or_default(),
        };
        let is_always_off = sampling == Sampling { ratio: 0.0, parent_rule: ParentRule::ByTraceId };
        let interval = environment.get("OTEL_METRIC_EXPORT_INTERVAL");
        let interval = environment.duration(interval).filter(|interval| !interval.is_zero());
        Ok(Self {
            traces: traces.filter(|_| !is_always_off),
            metrics,
            logs: Arc::new(logs),
            sampling,
            metric_interval: interval.unwrap_or(DEFAULT_METRIC_INTERVAL).max(MIN_METRIC_INTERVAL),
            resource_attributes: read_resource_attributes(&mut environment),
            warnings: environment.warnings,
        })
    }

    /// The resource that describes this node, in OTLP's JSON form.
    pub fn resource(&self, cluster_id: &str, node_id: i32) -> Value {
        let node_id = node_id.to_string();
        let mut attributes = BTreeMap::new();
        attributes.extend([
            ("service.name", "milena"),
            ("service.version", release::VERSION),
            ("service.namespace", cluster_id),
            ("service.instance.id", node_id.as_str()),
        ]);
        for (key, value) in &self.resource_attributes {
            attributes.insert(key.as_str(), value.as_str());
        }
        let attributes = attributes.into_iter().map(|(key, value)| attribute(key, value));
        json!({ "attributes": attributes.collect::<Vec<_>>() })
    }
}

/// Logs name users and their addresses, so variables that a platform sets for every container only
/// say where they go. Whether they are exported is up to `milena.otlp.logs`.
fn read_logs(
    environment: &mut OtelEnvironment<'_>,
    endpoint: Option<&HttpUrl>,
    names: &[String],
) -> Result<LogExports, TlsVariableError> {
    if names.is_empty() {
        let requested = environment.get("OTEL_LOGS_EXPORTER");
        let requested = requested.filter(|it| it.value.to_ascii_lowercase().contains("otlp"));
        if let Some(variable) = requested {
            environment.warn(&variable, "is ignored: to export logs, set milena.otlp.logs");
        }
        return Ok(LogExports::default());
    }
    let reader = SignalReader { environment, signal: "LOGS", uses_options: true };
    let Some(exporter) = reader.exporter(endpoint)? else {
        let warning = "milena.otlp.logs is ignored, because no collector is configured for logs: \
                       check milena.otlp.endpoint and the OTEL_* variables";
        environment.warnings.push(warning.to_owned());
        return Ok(LogExports::default());
    };
    let export = |name: &'static str| {
        let is_selected = names.iter().any(|selected| selected == name);
        is_selected.then(|| Arc::new(LogExport::new(name, exporter.clone())))
    };
    Ok(LogExports { node: export("node"), audit: export("audit") })
}

/// The configured attributes, of which a later one replaces an earlier one.
fn read_resource_attributes(environment: &mut OtelEnvironment<'_>) -> Vec<(String, String)> {
    let variable = environment.get("OTEL_RESOURCE_ATTRIBUTES");
    let mut attributes =
        environment.pairs(variable, |key, value| Some((key.to_owned(), value.to_owned())));
    let name = environment.get("OTEL_SERVICE_NAME");
    attributes.extend(name.map(|name| ("service.name".to_owned(), name.value)));
    attributes
}

fn read_sampling(environment: &mut OtelEnvironment<'_>) -> Option<Sampling> {
    let samplers = [
        ("always_on", (ParentRule::ByTraceId, Some(1.0))),
        ("always_off", (ParentRule::ByTraceId, Some(0.0))),
        ("traceidratio", (ParentRule::ByTraceId, None)),
        ("parentbased_always_on", (ParentRule::Follow, Some(1.0))),
        ("parentbased_always_off", (ParentRule::Follow, Some(0.0))),
        ("parentbased_traceidratio", (ParentRule::Follow, None)),
    ];
    let sampler = environment.get("OTEL_TRACES_SAMPLER");
    let (parent_rule, fixed_ratio) = environment.choice(sampler, &samplers)?;
    let ratio = fixed_ratio.or_else(|| {
        let argument = environment.get("OTEL_TRACES_SAMPLER_ARG")?;
        let ratio = argument.value.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        if ratio.is_none() {
            environment.warn(&argument, "is ignored: expected a number from 0 to 1");
        }
        ratio
    });
    Some(Sampling { ratio: ratio.unwrap_or(1.0), parent_rule })
}

/// Reads the exporter of one signal.
struct SignalReader<'a, 'b> {
    environment: &'a mut OtelEnvironment<'b>,
    /// `TRACES`, `METRICS` or `LOGS`.
    signal: &'static str,
    /// False if the `OTEL_EXPORTER_OTLP_*` variables describe another collector.
    uses_options: bool,
}

impl SignalReader<'_, '_> {
    fn exporter(
        mut self,
        setting: Option<&HttpUrl>,
    ) -> Result<Option<Arc<OtlpExporter>>, TlsVariableError> {
        let Some(url) = self.url(setting) else { return Ok(None) };
        let protocol = self.option("PROTOCOL");
        if let Some(variable) = &protocol
            && variable.value.eq_ignore_ascii_case("grpc")
            && setting.is_none()
        {
            let problem = "is grpc, which is not supported, so nothing is exported; use \
                           http/protobuf and the collector's HTTP port, usually 4318";
            self.environment.warn(variable, problem);
            return Ok(None);
        }
        let protocols = [("http/protobuf", Protocol::Protobuf), ("http/json", Protocol::Json)];
        let default_protocol = if setting.is_some() { Protocol::Json } else { Protocol::Protobuf };
        let (compression, timeout, headers) =
            (self.option("COMPRESSION"), self.option("TIMEOUT"), self.option("HEADERS"));
        let tls = self.tls(&url)?;
        let environment = self.environment;
        let timeout = environment.duration(timeout).unwrap_or(DEFAULT_TIMEOUT);
        let compressions = [("gzip", true), ("none", false)];
        Ok(Some(Arc::new(OtlpExporter::new(ExportTarget {
            url,
            protocol: environment.choice(protocol, &protocols).unwrap_or(default_protocol),
            is_compressed: environment.choice(compression, &compressions).unwrap_or(false),
            headers: environment.pairs(headers, secret_header).into_iter().collect(),
            tls,
            timeout: if timeout.is_zero() { MAX_TIMEOUT } else { timeout.min(MAX_TIMEOUT) },
        }))))
    }

    /// The variable `OTEL_EXPORTER_OTLP_<SIGNAL>_<NAME>`, or else `OTEL_EXPORTER_OTLP_<NAME>`.
    fn option(&self, name: &str) -> Option<Variable> {
        let own = self.environment.get(&format!("OTEL_EXPORTER_OTLP_{}_{name}", self.signal));
        own.or_else(|| self.environment.get(&format!("OTEL_EXPORTER_OTLP_{name}")))
            .filter(|_| self.uses_options)
    }

    /// Where the signal goes; `None` if it is not exported.
    fn url(&mut self, setting: Option<&HttpUrl>) -> Option<HttpUrl> {
        let is_requested = self.is_otlp_requested();
        if is_requested == Some(false) {
            return None;
        }
        let path = format!("v1/{}", self.signal.to_ascii_lowercase());
        let Some(variable) = self.option("ENDPOINT") else {
            // Unlike an SDK, a broker does not export unless it is told to.
            let default = is_requested.and_then(|_| parse_endpoint("http://localhost").ok());
            return setting.or(default.as_ref()).map(|base| base.append_path(&path));
        };
        match (setting, HttpUrl::parse(&variable.value)) {
            (Some(base), url) => {
                // The credentials for one collector must not reach another.
                self.uses_options = url.is_ok_and(|url| url.has_same_origin(base));
                let problem = if self.uses_options {
                    "is ignored, because milena.otlp.endpoint is set"
                } else {
                    "and the other OTEL_EXPORTER_OTLP_* variables are ignored, because \
                     milena.otlp.endpoint names another collector"
                };
                self.environment.warn(&variable, problem);
                Some(base.append_path(&path))
            }
            (None, Ok(url)) if variable.name.contains(self.signal) => Some(url),
            (None, Ok(base)) => Some(base.append_path(&path)),
            (None, Err(expected)) => {
                let problem = format!("is invalid, so nothing is exported: expected {expected}");
                self.environment.warn(&variable, &problem);
                None
            }
        }
    }

    /// Whether the list in `OTEL_<SIGNAL>_EXPORTER` has `otlp`; `None` if it is unset.
    fn is_otlp_requested(&mut self) -> Option<bool> {
        let variable = self.environment.get(&format!("OTEL_{}_EXPORTER", self.signal))?;
        let list = variable.value.to_ascii_lowercase();
        let names = || list.split(',').map(str::trim);
        if names().any(|name| !matches!(name, "otlp" | "none")) {
            self.environment.warn(&variable, "names an unknown exporter: expected otlp or none");
        }
        Some(names().any(|name| name == "otlp"))
    }

    /// The TLS configuration; `None` for the system truststore and no client certificate.
    fn tls(&mut self, url: &HttpUrl) -> Result<Option<Arc<ClientConfig>>, TlsVariableError> {
        let [ca, certificate, key] =
            ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|name| self.option(name));
        let Some(first) = key.as_ref().or(certificate.as_ref()).or(ca.as_ref()) else {
            return Ok(None);
        };
        if !url.is_https() {
            self.environment.warn(first, "is ignored, because the endpoint is not https://");
            return Ok(None);
        }
        let mut tls = ClientTls::default();
        if let Some(ca) = &ca {
            let store = CertificateStore::read(&read_file(ca)?);
            tls.authorities = Some(store.map_err(|error| unusable(ca, &error))?);
        }
        match (&key, &certificate) {
            (Some(key), Some(certificate)) => {
                let identity = Identity::read(&read_file(key)?, &read_file(certificate)?);
                tls.identity = Some(identity.map_err(|error| unusable(key, &error))?);
            }
            (None, None) => {}
            _ => return Err(unusable(first, &"a client certificate and its key are both needed")),
        }
        client_config(&tls).map(Some).map_err(|error| unusable(first, &error))
    }
}

fn read_file(variable: &Variable) -> Result<Vec<u8>, TlsVariableError> {
    check_may_block("read a state file");
    text::read_bytes(&variable.value).map_err(|error| unusable(variable, &error))
}

fn unusable(variable: &Variable, reason: &dyn std::fmt::Display) -> TlsVariableError {
    let expected = format!("the path of a PEM file: {reason}");
    TlsVariableError { variable: variable.name.clone(), expected }
}

fn secret_header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some((HeaderName::from_bytes(name.as_bytes()).ok()?, value))
}

#[cfg(test)]
mod tests;
