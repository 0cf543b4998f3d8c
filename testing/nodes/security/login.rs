//! Authenticates over HTTP and over a raw connection.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_harness::process::{Connection, Process};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::sasl_handshake::SaslHandshakeRequest;

/// Builds the header line that authenticates a user.
pub fn basic_auth(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64.encode(format!("{user}:{password}")))
}

/// Connects to the listener `SASL_PLAINTEXT`, and chooses a mechanism.
pub fn connect_sasl(node: &Process, mechanism: &str) -> Connection {
    let mut connection = node.connect_by("SASL_PLAINTEXT");
    let code = connection.ask(&SaslHandshakeRequest { mechanism: mechanism.into() }, 1).error_code;
    assert!(code.is_none(), "{mechanism}: {code}");
    connection
}

/// Returns whether the node responds to a request that needs authentication.
pub fn is_served(connection: &mut Connection) -> bool {
    connection.send(&MetadataRequest::default(), 12);
    connection.frame().is_some()
}
