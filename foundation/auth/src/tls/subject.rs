//! Formats the subject of a certificate as Java does (RFC 2253): `CN=alice,OU=dev,O=Acme,C=DE`.
//! ACLs identify the certificate's owner by this string.

use data_encoding::HEXLOWER;

use super::asn1::{Asn1, Tag};
use super::certificate;

/// The attributes that are written by name. All others are written by OID.
const NAMES: [(&[u8], &str); 9] = [
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xF2, 0x2C, 0x64, 1, 25], "DC"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xF2, 0x2C, 0x64, 1, 1], "UID"),
];
/// The string types that Java writes as text: UTF8String, PrintableString, T61String, IA5String,
/// GeneralString and BMPString. It reads all of them as UTF-8.
const TEXT_TAGS: [Tag; 6] = [
    Tag::UTF8_STRING,
    Tag::PRINTABLE_STRING,
    Tag::TELETEX_STRING,
    Tag::IA5_STRING,
    Tag::GENERAL_STRING,
    Tag::BMP_STRING,
];

/// Returns the subject of a DER certificate; `None` if the certificate is malformed.
pub fn subject(certificate: &[u8]) -> Option<String> {
    distinguished_name(&certificate::parse_cached(certificate)?.subject_name().to_der().ok()?)
}

/// Formats an X.500 name in DER as Java does; `None` if it is malformed.
pub fn distinguished_name(name: &[u8]) -> Option<String> {
    let name = Asn1::parse(name).filter(|name| name.tag() == Tag::SEQUENCE)?;
    let parts: Option<Vec<String>> = name.fields().iter().rev().map(relative_name).collect();
    Some(parts?.join(","))
}

/// Formats one part of a name, such as `CN=alice`. A part with several attributes is written
/// `CN=a+O=b`.
fn relative_name(part: &Asn1) -> Option<String> {
    let attributes = part.fields().iter().map(|attribute| {
        let [kind, value] = attribute.fields() else { return None };
        let kind = kind.oid()?;
        Some(match NAMES.iter().find(|(number, _)| *number == kind) {
            Some((_, name)) if TEXT_TAGS.contains(&value.tag()) => {
                format!("{name}={}", escaped(&String::from_utf8_lossy(&value.octets())))
            }
            Some((_, name)) => format!("{name}=#{}", HEXLOWER.encode(&value.encode())),
            None => format!("{}=#{}", dotted(kind)?, HEXLOWER.encode(&value.encode())),
        })
    });
    let attributes: Option<Vec<String>> = attributes.collect();
    Some(attributes?.join("+"))
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let first = text.len() - text.trim_start_matches(BLANKS).len();
    let end = text.trim_end_matches(BLANKS).len();
    let mut out = String::with_capacity(text.len());
    for (position, sign) in text.char_indices() {
        if sign == '\0' {
            out.push_str("\\00");
            continue;
        }
        if position < first || position >= end || ",=+<>#;\"\\".contains(sign) {
            out.push('\\');
        }
        out.push(sign);
    }
    out
}

/// An object identifier as text, such as `2.5.4.3`; `None` if an arc is longer than a UUID.
fn dotted(identifier: &[u8]) -> Option<String> {
    let mut numbers: Vec<u128> = Vec::new();
    let mut number: u128 = 0;
    for byte in identifier {
        number = number.checked_mul(128)? | u128::from(byte & 0x7F);
        if byte & 0x80 == 0 {
            if numbers.is_empty() {
                let first = (number / 40).min(2);
                numbers.extend([first, number - first * 40]);
            } else {
                numbers.push(number);
            }
            number = 0;
        }
    }
    Some(numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(tag: &str, text: &[u8]) -> Option<String> {
        let text = HEXLOWER.encode(text);
        let length = |of: &str, more: usize| format!("{:02x}", of.len() / 2 + more);
        let (inner, value) = (length(&text, 7), format!("{tag}{}{text}", length(&text, 0)));
        let name = format!("31{}30{inner}0603550403{value}", length(&text, 9));
        format_parts(&name)
    }

    fn format_parts(parts: &str) -> Option<String> {
        distinguished_name(&bytes(&format!("30{:02x}{parts}", parts.len() / 2)))
    }

    fn bytes(hex: &str) -> Vec<u8> {
        data_encoding::HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).unwrap()
    }

    /// The owner of a certificate would have another name than in Kafka, and other permissions. The
    /// expected texts are those of Java 17.
    #[test]
    fn names_are_written_as_java_writes_them() {
        for (text, expected) in [
            ("plain", "CN=plain"),
            ("a,b+c=d<e>f#g;h\"i\\j", r#"CN=a\,b\+c\=d\<e\>f\#g\;h\"i\\j"#),
            ("  two  words  ", r"CN=\ \ two  words\ \ "),
            (" ", r"CN=\ "),
            ("", "CN="),
            ("ä€", "CN=ä€"),
            ("a\0b", r"CN=a\00b"),
            ("a/b*c'd:e?", "CN=a/b*c'd:e?"),
        ] {
            assert_eq!(name("0c", text.as_bytes()).as_deref(), Some(expected));
        }
        for (tag, text, expected) in [
            ("13", &b"abc"[..], "CN=abc"),
            ("14", b"abc", "CN=abc"),
            ("14", b"\xE4a", "CN=\u{FFFD}a"),
            ("16", b"abc", "CN=abc"),
            ("1b", b"abc", "CN=abc"),
            ("12", b"abc", "CN=#1203616263"),
            ("1e", b"\0a\0b", r"CN=\00a\00b"),
            ("1c", b"\0\0\0a", "CN=#1c0400000061"),
        ] {
            assert_eq!(name(tag, text).as_deref(), Some(expected));
        }
        let parts = "3114300806035504030c01613008060355040a0c01623112301006092a864886f70d010901\
            1603614062310a30080603550405130131310b3009060355040613024445";
        let parts = format_parts(parts);
        let expected = "C=DE,2.5.4.5=#130131,1.2.840.113549.1.9.1=#1603614062,CN=a+O=b";
        assert_eq!(parts.as_deref(), Some(expected));
    }
}
