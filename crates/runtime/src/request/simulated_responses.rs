//! Shows a simulation every response that its nodes send to clients.

use std::sync::OnceLock;

use milena_protocol::api::Request;
use milena_protocol::codec::Writer;
use milena_protocol::message::{Message, Schema};

/// A response without its header, and what is needed to decode it.
#[derive(Clone, Copy, Debug)]
pub struct EncodedResponse<'a> {
    /// The API's key on the wire.
    pub api_number: i16,
    pub version: i16,
    pub is_flexible: bool,
    pub schema: &'static Schema,
    pub body: &'a [u8],
}

static OBSERVER: OnceLock<fn(EncodedResponse<'_>)> = OnceLock::new();

/// Sets the observer of all simulations in this process. Later calls have no effect.
pub fn install(observer: fn(EncodedResponse<'_>)) {
    OBSERVER.get_or_init(|| observer);
}

/// Passes a response to the observer, if there is one.
pub fn observe<R: Request>(response: &R::Response, version: i16) {
    observe_written::<R>(&|writer| response.write(writer, version), version);
}

/// As [`observe`], for a response that `write_body` encodes.
pub fn observe_written<R: Request>(write_body: &dyn Fn(&mut Writer), version: i16) {
    let Some(observer) = OBSERVER.get() else { return };
    let mut writer = Writer::new();
    write_body(&mut writer);
    let Ok(body) = writer.into_bytes() else { return };
    observer(EncodedResponse {
        api_number: R::NUMBER,
        version,
        is_flexible: <R::Response as Message>::is_flexible(version),
        schema: <R::Response as Message>::SCHEMA,
        body: &body,
    });
}
