//! The full names of types.

use crate::decode_failure::DecodeFailure;

/// The maximum length of a full name, in bytes. Every type repeats its package or namespace in its
/// name.
const MAX_NAME_BYTES: usize = 512;

/// Qualifies a name with its package, namespace or enclosing message.
///
/// # Errors
/// If it is too long.
pub fn full_name(scope: &str, name: &str) -> Result<String, DecodeFailure> {
    if scope.len() + name.len() >= MAX_NAME_BYTES {
        return Err(format!("the name of a type has more than {MAX_NAME_BYTES} bytes").into());
    }
    Ok(if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") })
}

#[cfg(test)]
mod tests {
    use crate::avro::AvroSchema;
    use crate::protobuf::ProtobufSchema;

    #[test]
    fn a_long_package_or_namespace_is_rejected() {
        for (bytes, is_accepted) in [(500, true), (600, false)] {
            let scope = "p".repeat(bytes);
            let protobuf = format!("package {scope}; message M {{}}");
            assert_eq!(ProtobufSchema::parse(&[], &protobuf).is_ok(), is_accepted);
            let avro = format!(r#"{{"type":"fixed","size":1,"name":"F","namespace":"{scope}"}}"#);
            assert_eq!(AvroSchema::parse([avro.as_str()]).is_ok(), is_accepted);
        }
    }
}
