use super::*;

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT=https://general.example/base/";

fn try_read(setting: Option<&str>, variables: &[&str]) -> Result<OtlpSettings, TlsVariableError> {
    try_read_logs(setting, &[], variables)
}

fn try_read_logs(
    setting: Option<&str>,
    logs: &[&str],
    variables: &[&str],
) -> Result<OtlpSettings, TlsVariableError> {
    let logs: Vec<String> = logs.iter().map(|name| (*name).to_owned()).collect();
    let lookup = |name: &str| {
        let mut pairs = variables.iter().filter_map(|variable| variable.split_once('='));
        pairs.find(|(other, _)| *other == name).map(|(_, value)| value.to_owned())
    };
    OtlpSettings::read(
        setting.map(|url| parse_endpoint(url).unwrap()).as_ref(),
        None,
        &logs,
        &lookup,
    )
}

fn read(variables: &[&str]) -> OtlpSettings {
    try_read(None, variables).unwrap()
}

/// The URLs of traces and of metrics; empty for a signal that is not exported.
fn urls(settings: &OtlpSettings) -> [String; 2] {
    [&settings.traces, &settings.metrics]
        .map(|exporter| exporter.as_ref().map(|it| it.target.url.to_string()).unwrap_or_default())
}

fn metrics_target(settings: &OtlpSettings) -> &ExportTarget {
    &settings.metrics.as_ref().unwrap().target
}

#[test]
fn the_setting_defaults_to_port_4318_for_plain_http() {
    for (setting, url) in [
        ("http://localhost", "http://localhost:4318/"),
        ("http://[::1]", "http://[::1]:4318/"),
        ("http://[::1]:80/otlp", "http://[::1]/otlp"),
        ("https://a", "https://a/"),
    ] {
        assert_eq!(parse_endpoint(setting).unwrap().to_string(), url);
    }
    for invalid in ["localhost:4318", "http://", "http://a b", "http://user@a", "http://a?key"] {
        assert!(parse_endpoint(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn only_the_general_endpoint_gets_the_path_of_a_signal() {
    let settings = read(&[ENDPOINT, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://own.example"]);
    assert_eq!(urls(&settings), ["http://own.example/", "https://general.example/base/v1/metrics"]);
}

#[test]
fn nothing_is_exported_unless_a_variable_enables_it() {
    assert_eq!(urls(&read(&["OTEL_SERVICE_NAME=a", "OTEL_EXPORTER_OTLP_ENDPOINT="])), ["", ""]);
    let requested = read(&["OTEL_METRICS_EXPORTER=otlp"]);
    assert_eq!(urls(&requested), ["", "http://localhost:4318/v1/metrics"]);
}

#[test]
fn signals_can_be_turned_off_even_with_the_setting() {
    for (variable, expected) in [
        ("OTEL_SDK_DISABLED=TRUE", [false, false]),
        ("OTEL_SDK_DISABLED=yes", [true, true]),
        ("OTEL_TRACES_EXPORTER=none", [false, true]),
        ("OTEL_TRACES_SAMPLER=always_off", [false, true]),
        ("OTEL_METRICS_EXPORTER=prometheus", [true, false]),
        ("OTEL_METRICS_EXPORTER=console, OTLP", [true, true]),
    ] {
        let settings = try_read(Some("http://a"), &[variable]).unwrap();
        assert_eq!([settings.traces.is_some(), settings.metrics.is_some()], expected, "{variable}");
    }
}

#[test]
fn a_signals_own_option_replaces_the_general_one() {
    let settings = read(&[
        ENDPOINT,
        "OTEL_EXPORTER_OTLP_TIMEOUT=1",
        "OTEL_EXPORTER_OTLP_METRICS_TIMEOUT=2500",
        "OTEL_EXPORTER_OTLP_HEADERS=general=1",
        "OTEL_EXPORTER_OTLP_METRICS_HEADERS= Authorization = Basic%20a+b== ,",
    ]);
    let target = metrics_target(&settings);
    assert_eq!(target.timeout, Duration::from_millis(2500));
    assert_eq!(target.headers.len(), 1);
    assert_eq!(target.headers["authorization"], "Basic a+b==");
}

#[test]
fn headers_for_another_collector_do_not_reach_that_of_the_setting() {
    let headers = "OTEL_EXPORTER_OTLP_HEADERS=key=hidden";
    let other = try_read(Some("http://a"), &[ENDPOINT, headers]).unwrap();
    assert_eq!(urls(&other)[1], "http://a:4318/v1/metrics");
    assert!(metrics_target(&other).headers.is_empty() && other.warnings.len() == 1);
    let own = try_read(Some("http://a"), &[headers]).unwrap();
    assert_eq!(metrics_target(&own).headers.len(), 1);
}

#[test]
fn the_default_protocol_is_json_only_for_the_setting() {
    assert_eq!(metrics_target(&read(&[ENDPOINT])).protocol, Protocol::Protobuf);
    assert_eq!(metrics_target(&try_read(Some("http://a"), &[]).unwrap()).protocol, Protocol::Json);
    assert_eq!(urls(&read(&[ENDPOINT, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc"])), ["", ""]);
}

#[test]
fn an_invalid_value_causes_one_warning_that_does_not_quote_it() {
    for variable in [
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=https://user:hidden@a",
        "OTEL_EXPORTER_OTLP_HEADERS=Bearer hidden",
        "OTEL_EXPORTER_OTLP_HEADERS=key=hidden%0d%0aHost: b",
        "OTEL_EXPORTER_OTLP_HEADERS=Bearer hidden==",
        "OTEL_EXPORTER_OTLP_TIMEOUT=-1",
        "OTEL_EXPORTER_OTLP_COMPRESSION=hidden",
        "OTEL_EXPORTER_OTLP_PROTOCOL=hidden",
        "OTEL_METRIC_EXPORT_INTERVAL=1m",
        "OTEL_RESOURCE_ATTRIBUTES=a=b,hidden",
        "OTEL_TRACES_SAMPLER=hidden",
    ] {
        let settings = read(&[ENDPOINT, variable]);
        let [warning] = &settings.warnings[..] else { panic!("{variable}: {settings:?}") };
        assert!(warning.starts_with(variable.split('=').next().unwrap()), "{warning}");
        assert!(settings.metrics.is_some() && !format!("{settings:?}").contains("hidden"));
    }
}

#[test]
fn an_unusable_certificate_is_an_error() {
    for name in ["CERTIFICATE", "CLIENT_CERTIFICATE", "METRICS_CLIENT_KEY"] {
        let name = format!("OTEL_EXPORTER_OTLP_{name}");
        let error = try_read(None, &[ENDPOINT, &format!("{name}=/missing/hidden")]).unwrap_err();
        assert!(error.variable == name && !error.expected.contains("hidden"), "{error:?}");
    }
}

#[test]
fn the_ratio_of_a_sampler_defaults_to_one() {
    for (argument, ratio) in [("0.25", 0.25), ("", 1.0), ("2", 1.0), ("NaN", 1.0)] {
        let argument = format!("OTEL_TRACES_SAMPLER_ARG={argument}");
        let settings = read(&[ENDPOINT, "OTEL_TRACES_SAMPLER=parentbased_traceidratio", &argument]);
        assert_eq!(settings.sampling, Sampling { ratio, parent_rule: ParentRule::Follow });
    }
}

#[test]
fn the_service_name_wins_over_resource_attributes() {
    let attributes = "OTEL_RESOURCE_ATTRIBUTES=service.name=a,service.version=b%2Cc";
    let resource = read(&[ENDPOINT, attributes, "OTEL_SERVICE_NAME=d"]).resource("cluster", 7);
    let expected = [
        attribute("service.instance.id", "7"),
        attribute("service.name", "d"),
        attribute("service.namespace", "cluster"),
        attribute("service.version", "b,c"),
    ];
    assert_eq!(resource, json!({ "attributes": expected }));
}

#[test]
fn a_timeout_is_at_most_ten_minutes() {
    for variable in ["OTEL_EXPORTER_OTLP_TIMEOUT=0", "OTEL_EXPORTER_OTLP_TIMEOUT=600001"] {
        assert_eq!(metrics_target(&read(&[ENDPOINT, variable])).timeout, Duration::from_secs(600));
    }
}

/// The name and the URL of each log that is exported.
fn log_urls(settings: &OtlpSettings) -> Vec<String> {
    settings.logs.iter().map(|log| format!("{} {}", log.name, log.exporter.target.url)).collect()
}

#[test]
fn without_their_setting_the_variables_of_logs_have_no_effect() {
    let variables = [
        "OTEL_LOGS_EXPORTER=otlp",
        "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT=https://own.example",
        "OTEL_EXPORTER_OTLP_LOGS_CERTIFICATE=/missing",
    ];
    for setting in [None, Some("http://a")] {
        let settings = try_read(setting, &variables).unwrap();
        assert!(log_urls(&settings).is_empty());
        let [warning] = &settings.warnings[..] else { panic!("{settings:?}") };
        assert!(warning.contains("set milena.otlp.logs"), "{warning}");
    }
}

#[test]
fn the_selected_logs_go_to_the_collector() {
    let both = try_read_logs(Some("http://a"), &["audit", "node"], &[]).unwrap();
    assert_eq!(log_urls(&both), ["node http://a:4318/v1/logs", "audit http://a:4318/v1/logs"]);
    let general = try_read_logs(None, &["node"], &[ENDPOINT]).unwrap();
    assert_eq!(log_urls(&general), ["node https://general.example/base/v1/logs"]);
    let variables =
        ["OTEL_EXPORTER_OTLP_LOGS_ENDPOINT=http://own.example/in", "OTEL_SERVICE_NAME=b"];
    let alone = try_read_logs(None, &["audit"], &variables).unwrap();
    assert_eq!(log_urls(&alone), ["audit http://own.example/in"]);
    assert_eq!(urls(&alone), ["", ""]);
    assert_eq!(alone.resource("cluster", 1)["attributes"][1], attribute("service.name", "b"));
}

#[test]
fn selected_logs_without_a_collector_cause_a_warning() {
    for variables in [&[][..], &[ENDPOINT, "OTEL_LOGS_EXPORTER=none"][..]] {
        let settings = try_read_logs(None, &["node"], variables).unwrap();
        assert!(log_urls(&settings).is_empty() && settings.warnings.len() == 1, "{settings:?}");
    }
    let disabled = try_read_logs(Some("http://a"), &["node"], &["OTEL_SDK_DISABLED=true"]);
    assert!(log_urls(&disabled.unwrap()).is_empty());
}
