//! Requests: their API key, their response type and the header versions.

use super::key::ApiKey;
use crate::message::Message;

/// A request with its response type.
pub trait Request: Message {
    /// The API's key. An API that only Milena has names the API that it is counted as.
    const KEY: ApiKey;
    /// The key on the wire. It differs from `KEY` only for an API that only Milena has.
    const NUMBER: i16 = Self::KEY.number();
    /// The response type, in the same version.
    type Response: Message;
}

/// Declares the API key and the response type of a request.
macro_rules! request {
    ($key:ident, $request:ty => $response:ty) => {
        impl $crate::api::request::Request for $request {
            const KEY: $crate::api::key::ApiKey = $crate::api::key::ApiKey::$key;
            type Response = $response;
        }
    };
}
pub(crate) use request;

/// Returns the request header version for an API version: 2 if it is flexible, otherwise 1.
pub fn request_header_version<R: Request>(version: i16) -> i16 {
    if R::is_flexible(version) { 2 } else { 1 }
}

/// Returns the response header version: 1 if the API version is flexible, otherwise 0. ApiVersions
/// always uses 0, because the client does not yet know which header the broker uses (KIP-511).
pub fn response_header_version<R: Request>(version: i16) -> i16 {
    i16::from(R::is_flexible(version) && R::KEY != ApiKey::ApiVersions)
}
