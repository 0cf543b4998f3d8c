//! Requests to a node's schema registry.

use std::net::TcpStream;

use serde_json::{Value, json};

use crate::process::Process;
use crate::rest_client::{Reply, send_to};

/// The setting for a listener on a free port.
pub const REGISTRY: &str = "milena.schema.registry.listeners=http://127.0.0.1:0";
const USUAL_HEADERS: &str =
    "Host: localhost\r\nContent-Type: application/vnd.schemaregistry.v1+json\r\n";

/// Sends `METHOD PATH` with these header lines only, without reading the response.
pub fn send_raw(node: &Process, headers: &str, line: &str, body: &[u8]) -> TcpStream {
    send_to(&node.listeners["SCHEMAS"], line, headers, body)
}

/// Sends `METHOD PATH` with further header lines. Returns the JSON of the response or the error.
pub fn call_as(headers: &str, node: &Process, line: &str, body: &Value) -> Value {
    let (headers, body) = (format!("{USUAL_HEADERS}{headers}"), body.to_string());
    let body = if line.starts_with('P') { body.as_bytes() } else { b"" };
    Reply::read(send_raw(node, &headers, line, body)).json()
}

/// Sends `METHOD PATH` without a body.
pub fn call(node: &Process, line: &str) -> Value {
    call_as("", node, line, &Value::Null)
}

/// Returns a body with an Avro schema, as the registry prints it. All of them are compatible.
pub fn schema(index: usize) -> Value {
    let field = format!(r#"{{"name":"f{index}","type":"int","default":0}}"#);
    json!({"schema": format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#)})
}

/// Registers [`schema`]. Returns its id, or the error.
pub fn register(node: &Process, subject: &str, index: usize) -> Value {
    let response = call_as("", node, &format!("POST /subjects/{subject}/versions"), &schema(index));
    response.get("id").unwrap_or(&response).clone()
}
