//! The authentication cases, and the error that each client reports when it is rejected.

/// The clients, as their programs and `docs/develop/clients.md` name them.
pub(super) const CLIENTS: [&str; 6] =
    ["Java", "librdkafka", "kafka-python", "kafkajs", "franz-go", "Sarama"];
/// The user that every successful case authenticates as.
pub(super) const USER: &str = "alice";
pub(super) const PASSWORD: &str = "alice-secret";
/// The topic that the user may use.
pub(super) const TOPIC: &str = "events";
/// The topic that the user may not use.
pub(super) const FORBIDDEN: &str = "hidden";

/// An authentication attempt, valid or not.
#[derive(Clone, Copy)]
pub(super) struct Login {
    pub(super) name: &'static str,
    pub(super) protocol: &'static str,
    /// The listener's protocol, if it differs from the client's.
    pub(super) listener: Option<&'static str>,
    /// Empty without SASL.
    pub(super) mechanism: &'static str,
    pub(super) user: &'static str,
    /// For OAUTHBEARER, the token file.
    pub(super) password: &'static str,
    /// The file of the client's certificate and key.
    pub(super) certificate: &'static str,
    pub(super) topic: &'static str,
    /// How long the client keeps running, if longer than a few records take.
    pub(super) seconds: u32,
    /// The error that each client reports when it is rejected.
    pub(super) rejection: Option<[&'static str; CLIENTS.len()]>,
}

pub(super) const BY_PASSWORD: Login = Login {
    name: "",
    protocol: "SASL_SSL",
    listener: None,
    mechanism: "SCRAM-SHA-256",
    user: USER,
    password: PASSWORD,
    certificate: "",
    topic: TOPIC,
    seconds: 0,
    rejection: None,
};
const BY_CERTIFICATE: Login =
    Login { protocol: "SSL", mechanism: "", certificate: "alice.pem", ..BY_PASSWORD };

pub(super) const LOGINS: [Login; 18] = [
    Login { name: "certificate", ..BY_CERTIFICATE },
    Login { name: "plain", mechanism: "PLAIN", ..BY_PASSWORD },
    Login { name: "scram-sha-256", ..BY_PASSWORD },
    // The node expires these sessions after three seconds, so clients re-authenticate while records
    // flow.
    Login { name: "renewed-scram-sha-512", mechanism: "SCRAM-SHA-512", seconds: 8, ..BY_PASSWORD },
    Login { name: "oauthbearer", mechanism: "OAUTHBEARER", password: "token", ..BY_PASSWORD },
    Login { name: "without-tls", protocol: "SASL_PLAINTEXT", ..BY_PASSWORD },
    Login {
        name: "wrong-password",
        password: "wrong",
        rejection: Some(["invalid credentials with SASL mechanism SCRAM-SHA-256"; 6]),
        ..BY_PASSWORD
    },
    Login {
        name: "wrong-password-in-plain",
        mechanism: "PLAIN",
        password: "wrong",
        rejection: Some(["Invalid username or password"; 6]),
        ..BY_PASSWORD
    },
    Login {
        name: "unknown-user",
        mechanism: "SCRAM-SHA-512",
        user: "bob",
        rejection: Some(["invalid credentials with SASL mechanism SCRAM-SHA-512"; 6]),
        ..BY_PASSWORD
    },
    Login {
        name: "forged-token",
        mechanism: "OAUTHBEARER",
        password: "forged",
        rejection: Some([
            "invalid_token",
            "invalid_token",
            "SaslAuthenticationFailed",
            // This client mistakes the rejection for success.
            "Closed connection",
            "invalid_token",
            "invalid_token",
        ]),
        ..BY_PASSWORD
    },
    Login {
        name: "unknown-mechanism",
        protocol: "SASL_PLAINTEXT",
        mechanism: "PLAIN",
        rejection: Some([
            "enabled mechanisms are [SCRAM-SHA-256]",
            "supported mechanisms: SCRAM-SHA-256",
            "UnsupportedSaslMechanism",
            "does not support the requested SASL mechanism",
            "UNSUPPORTED_SASL_MECHANISM",
            // This client reports no cause.
            "run out of available brokers",
        ]),
        ..BY_PASSWORD
    },
    Login {
        name: "foreign-certificate",
        certificate: "foreign.pem",
        // Java, librdkafka and Go do not send a certificate that the node would not trust.
        rejection: Some([
            "certificate_required",
            "certificate required",
            "unknown ca",
            "unknown ca",
            "certificate required",
            "certificate required",
        ]),
        ..BY_CERTIFICATE
    },
    Login {
        name: "expired-certificate",
        certificate: "expired.pem",
        rejection: Some([
            "certificate_expired",
            "certificate expired",
            "certificate expired",
            "certificate expired",
            "expired certificate",
            "expired certificate",
        ]),
        ..BY_CERTIFICATE
    },
    Login {
        name: "no-certificate",
        certificate: "",
        rejection: Some([
            "certificate_required",
            "certificate required",
            "certificate",
            "certificate required",
            "certificate required",
            "certificate required",
        ]),
        ..BY_CERTIFICATE
    },
    Login {
        name: "no-right",
        topic: FORBIDDEN,
        rejection: Some([
            "Not authorized to access topics: [hidden]",
            "TOPIC_AUTHORIZATION_FAILED",
            "TopicAuthorizationFailed",
            "Not authorized to access topics",
            "TOPIC_AUTHORIZATION_FAILED",
            "not authorized to access this topic",
        ]),
        ..BY_PASSWORD
    },
    // Neither TLS nor Kafka's protocol can report an error to the other. Some clients guess the
    // cause.
    Login {
        name: "tls-to-plain-text",
        listener: Some("SASL_PLAINTEXT"),
        rejection: Some([
            "not present in metadata",
            "connecting to a PLAINTEXT broker listener?",
            "Handshake failed",
            "disconnected before secure TLS connection was established",
            "is TLS misconfigured",
            "EOF",
        ]),
        ..BY_CERTIFICATE
    },
    Login {
        name: "plain-text-to-tls",
        protocol: "PLAINTEXT",
        listener: Some("SSL"),
        rejection: Some(NO_TLS),
        ..BY_CERTIFICATE
    },
    Login {
        name: "password-in-plain-text-to-tls",
        protocol: "SASL_PLAINTEXT",
        listener: Some("SASL_SSL"),
        rejection: Some(NO_TLS),
        ..BY_PASSWORD
    },
];

const NO_TLS: [&str; CLIENTS.len()] = [
    "not present in metadata",
    "brokers are down",
    "socket disconnected",
    "Closed connection",
    "is this a plaintext connection speaking to a tls endpoint?",
    "EOF",
];
