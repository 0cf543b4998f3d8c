//! Recognizes the variables of an application that shares its environment with a node.

/// The keys of librdkafka, kafka-python and the Java clients that no broker reads. With a dot at
/// the end, an entry is a prefix. Other keys of clients do not look like security settings.
const CLIENT_KEYS: &str = "\
    sasl.kerberos.domain.name sasl.kerberos.keytab sasl.kerberos.principal \
    sasl.mechanism sasl.mechanisms sasl.oauthbearer.assertion.jwt. \
    sasl.oauthbearer.assertion.private.key.pem sasl.oauthbearer.client.id \
    sasl.oauthbearer.client.secret sasl.oauthbearer.config sasl.oauthbearer.extensions \
    sasl.oauthbearer.grant.type sasl.oauthbearer.metadata. sasl.oauthbearer.method sasl.password \
    sasl.plain.password sasl.plain.username sasl.user sasl.username security.protocol ssl.ca \
    ssl.ca. ssl.cafile ssl.cert ssl.cert.file ssl.cert.location ssl.cert.path ssl.certfile \
    ssl.certificate.location ssl.certificate.pem ssl.check.hostname ssl.engine.id \
    ssl.engine.location ssl.key ssl.key.file ssl.key.location ssl.key.path ssl.key.pem \
    ssl.keyfile ssl.password ssl.reject.unauthorized";

/// Whether a variable with this key and value configures a client, and not a broker.
///
/// Clients' restrictions that a broker could have too, such as `ssl.crl.location`, are not among
/// them: they may be meant as a protection of the node.
pub(super) fn is_for_clients(key: &str, value: &str) -> bool {
    let has_value = |text: &str| value.is_empty() || value.trim().eq_ignore_ascii_case(text);
    match key {
        "compression.type" => has_value("none"),
        "sasl.enable" | "sasl.enabled" | "ssl.enable" | "ssl.enabled" => has_value("false"),
        _ => CLIENT_KEYS.split(' ').any(|it| key == it || it.ends_with('.') && key.starts_with(it)),
    }
}
