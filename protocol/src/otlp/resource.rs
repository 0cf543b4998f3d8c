//! Adds the broker's attributes for a client to its metrics message.

use std::borrow::Cow;

use super::fields::{FieldValue, Fields, OtlpError, parts, put_bytes, text};

/// Returns the message with these attributes in every resource, replacing client attributes of the
/// same name. The Java client sends a separate resource for each metric; consecutive equal
/// resources are merged.
///
/// # Errors
/// Fails if the message is malformed or the result would exceed `limit_bytes`.
pub fn with_attributes(
    data: &[u8],
    attributes: &[(&str, &str)],
    limit_bytes: usize,
) -> Result<Vec<u8>, OtlpError> {
    let own = encoded(attributes);
    let mut out = Vec::with_capacity(data.len().min(limit_bytes));
    let mut open = OpenResource::default();
    for of_resource in parts(data, 1) {
        let of_resource = of_resource?;
        let resource = resource(of_resource)?;
        if open.resource.as_ref() != Some(&resource) {
            open.finish(&mut out, attributes, &own, limit_bytes)?;
            open.resource = Some(resource);
        }
        for field in Fields(of_resource) {
            let field = field?;
            if field.number != 1 {
                open.contents.extend_from_slice(field.raw);
            }
        }
    }
    open.finish(&mut out, attributes, &own, limit_bytes)?;
    Ok(out)
}

/// A resource whose metrics are being collected.
#[derive(Default)]
struct OpenResource<'a> {
    resource: Option<Cow<'a, [u8]>>,
    contents: Vec<u8>,
}

impl OpenResource<'_> {
    /// Writes the resource and resets it to empty.
    fn finish(
        &mut self,
        out: &mut Vec<u8>,
        attributes: &[(&str, &str)],
        own: &[u8],
        limit_bytes: usize,
    ) -> Result<(), OtlpError> {
        let Some(resource) = self.resource.take() else { return Ok(()) };
        let mut changed = Vec::with_capacity(resource.len() + own.len());
        for field in Fields(&resource) {
            let field = field?;
            let is_replaced = match (field.number, field.value) {
                (1, FieldValue::Bytes(pair)) => {
                    let name = text(pair, 1)?;
                    attributes.iter().any(|(own, _)| *own == name)
                }
                _ => false,
            };
            if !is_replaced {
                changed.extend_from_slice(field.raw);
            }
        }
        changed.extend_from_slice(own);
        let mut whole = Vec::with_capacity(changed.len() + self.contents.len() + 8);
        put_bytes(&mut whole, 1, &changed);
        whole.append(&mut self.contents);
        put_bytes(out, 1, &whole);
        if out.len() > limit_bytes { Err(OtlpError::TooLarge) } else { Ok(()) }
    }
}

/// Returns the resource of a ResourceMetrics. Protobuf allows a message to be split into several
/// parts.
fn resource(of_resource: &[u8]) -> Result<Cow<'_, [u8]>, OtlpError> {
    let mut found = Cow::Borrowed(&[][..]);
    for part in parts(of_resource, 1) {
        let part = part?;
        if found.is_empty() {
            found = Cow::Borrowed(part);
        } else {
            found.to_mut().extend_from_slice(part);
        }
    }
    Ok(found)
}

/// Encodes attributes as fields of a resource.
fn encoded(attributes: &[(&str, &str)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, value) in attributes {
        let mut text = Vec::new();
        put_bytes(&mut text, 1, value.as_bytes());
        let mut pair = Vec::new();
        put_bytes(&mut pair, 1, name.as_bytes());
        put_bytes(&mut pair, 2, &text);
        put_bytes(&mut out, 1, &pair);
    }
    out
}
