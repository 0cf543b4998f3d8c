//! Our own parsers of secrets, credentials and certificate stores, one target each.
//!
//! The stores hold short stand-ins for keys and certificates, which only OpenSSL would parse, and
//! key derivation is limited to a few iterations. Most executions thus take about a microsecond.

use milena_auth::join_token::{JoinSecret, JoinToken, SECRET_BYTES};
use milena_auth::tls::{CertificateStore, distinguished_name, parse_store};
use milena_auth::{authority, properties};

use crate::input::FuzzInput;
use crate::login::{self, LoginState};

const MAX_ITERATIONS: u32 = 8;
/// A key and a certificate that are encrypted with the empty password, in one iteration.
const ENCRYPTED_PKCS12: &[u8] =
    include_bytes!("../../../foundation/auth/tests/fixtures/one-iteration.p12");
const PEM: &str = "text\n-----BEGIN PRIVATE KEY-----\nMAA=\n-----END PRIVATE KEY-----\n\
                   -----BEGIN CERTIFICATE-----\nMAMC\nAQE=\n-----END CERTIFICATE-----\n";
const PROPERTIES: &str = "# comment\r\na.b = c\\\n  d\\u00e4\\u0000\\n\rkey:ü\n";

#[derive(Debug)]
pub struct SecurityParser {
    pub name: &'static str,
    /// Its share of the executions. Parsers that use cryptography get few.
    pub weight: u64,
    /// Valid inputs.
    pub seeds: fn(&LoginState) -> Vec<FuzzInput>,
    /// Returns whether an input is accepted, or what is wrong with the result.
    pub read: fn(&LoginState, &FuzzInput) -> Result<bool, String>,
}

impl PartialEq for SecurityParser {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for SecurityParser {}

/// All of them.
pub static PARSERS: [SecurityParser; 15] = [
    SecurityParser { name: "jks", weight: 150, seeds: jks_stores, read: read_store },
    SecurityParser { name: "pkcs12", weight: 100, seeds: pkcs12_stores, read: read_store },
    SecurityParser {
        name: "pkcs12-encrypted",
        weight: 5,
        seeds: |_| inputs([ENCRYPTED_PKCS12.to_vec()]),
        read: read_store,
    },
    SecurityParser { name: "pem", weight: 80, seeds: pem_texts, read: read_pem },
    SecurityParser {
        name: "subject",
        weight: 120,
        seeds: names,
        read: |_, input| Ok(distinguished_name(&input.bytes).is_some()),
    },
    file::<0>("jaas", 90),
    SecurityParser {
        name: "properties",
        weight: 70,
        seeds: |_| inputs([PROPERTIES.into(), utf16(PROPERTIES), b"a=\xe4".to_vec()]),
        read: read_properties,
    },
    SecurityParser { name: "join-token", weight: 100, seeds: join_tokens, read: read_join_token },
    message::<0>("plain", 30),
    message::<1>("scram-first", 60),
    message::<2>("scram-proof", 20),
    message::<3>("oauthbearer", 100),
    message::<5>("jwt", 60),
    message::<4>("jwt-signed", 3),
    file::<4>("jwks", 12),
];

/// One of the messages of [`LoginState::messages`].
const fn message<const INDEX: usize>(name: &'static str, weight: u64) -> SecurityParser {
    let seeds = |state: &LoginState| with_index(state.messages(), INDEX);
    SecurityParser { name, weight, seeds, read: LoginState::read_message }
}

/// One of [`login::files`].
const fn file<const INDEX: usize>(name: &'static str, weight: u64) -> SecurityParser {
    SecurityParser {
        name,
        weight,
        seeds: |_| with_index(login::files(), INDEX),
        read: |_, input| Ok(login::read_file(input)),
    }
}

fn with_index(mut inputs: Vec<FuzzInput>, index: usize) -> Vec<FuzzInput> {
    inputs.retain(|input| input.message_index == index);
    inputs
}

fn inputs<const COUNT: usize>(all: [Vec<u8>; COUNT]) -> Vec<FuzzInput> {
    all.map(|bytes| FuzzInput { message_index: 0, bytes }).into()
}

fn utf16(text: &str) -> Vec<u8> {
    [0xFEFF].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

/// An ASN.1 value of less than 64 KiB.
fn asn1(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let [high, low] = u16::try_from(content.len()).unwrap_or(u16::MAX).to_be_bytes();
    let header = if content.len() < 0x80 { vec![tag, low] } else { vec![tag, 0x82, high, low] };
    [header, content].concat()
}

/// The same in BER, with an indefinite length.
fn indefinite(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    [&[tag, 0x80][..], &parts.concat(), &[0, 0]].concat()
}

/// An identifier below 1.2.840.113549.1.
fn pkcs(arcs: &[u8]) -> Vec<u8> {
    asn1(6, &[b"\x2A\x86\x48\x86\xF7\x0D\x01", arcs])
}

/// Without a password no checksum keeps damaged input from the parser.
fn read_store(_: &LoginState, input: &FuzzInput) -> Result<bool, String> {
    let Ok(entries) = parse_store(&input.bytes, None, MAX_ITERATIONS) else { return Ok(false) };
    std::hint::black_box(entries.private_key(None).is_ok());
    Ok(true)
}

fn jks_stores(_: &LoginState) -> Vec<FuzzInput> {
    let protector = asn1(0x30, &[&asn1(6, &[b"\x2B\x06\x01\x04\x01\x2A\x02\x11\x01\x01"])]);
    let key = asn1(0x30, &[&protector, &asn1(4, &[&[7; 44]])]);
    let key = [&[0, 0, 0, key.len() as u8][..], &key].concat();
    let store = |magic: &[u8], version: u8, certificate: &[u8]| {
        let entry = |kind| [0, 0, 0, kind, 0, 1, b'a', 0, 0, 0, 0, 0, 0, 0, 0];
        let (header, one) = ([0, 0, 0, version, 0, 0, 0, 2], [0, 0, 0, 1]);
        [magic, &header, &entry(1), &key, &one, certificate, &entry(2), certificate, &[0; 20]]
            .concat()
    };
    inputs([
        store(b"\xFE\xED\xFE\xED", 2, b"\0\x05X.509\0\0\0\x020\0"),
        store(b"\xCE\xCE\xCE\xCE", 1, b"\0\0\0\x020\0"),
    ])
}

fn pkcs12_stores(_: &LoginState) -> Vec<FuzzInput> {
    let key_id = asn1(0x31, &[&asn1(0x30, &[&pkcs(&[9, 21]), &asn1(0x31, &[b"\x04\x01a"])])]);
    let bag = |kind, value: &[u8]| {
        asn1(0x30, &[&pkcs(&[12, 10, 1, kind]), &asn1(0xA0, &[value]), &key_id])
    };
    let certificate = asn1(0x30, &[&pkcs(&[9, 22, 1]), &asn1(0xA0, &[b"\x04\x020\0"])]);
    let bags = asn1(0x30, &[&bag(1, b"0\x03\x02\x01\0"), &bag(3, &certificate)]);
    let store = |constructed: fn(u8, &[&[u8]]) -> Vec<u8>| {
        let data = |content: &[u8]| {
            constructed(0x30, &[&pkcs(&[7, 1]), &constructed(0xA0, &[&asn1(4, &[content])])])
        };
        constructed(0x30, &[b"\x02\x01\x03", &data(&constructed(0x30, &[&data(&bags)]))])
    };
    inputs([store(asn1), store(indefinite)])
}

fn pem_texts(_: &LoginState) -> Vec<FuzzInput> {
    inputs([PEM.into(), PEM.replace('\n', " ").into(), PEM.replace('\n', "\\n").into(), utf16(PEM)])
}

fn read_pem(state: &LoginState, input: &FuzzInput) -> Result<bool, String> {
    Ok(read_store(state, input)? && CertificateStore::read(&input.bytes).is_ok())
}

fn names(_: &LoginState) -> Vec<FuzzInput> {
    let attribute =
        |kind: &[u8], tag, text: &str| asn1(0x30, &[kind, &asn1(tag, &[text.as_bytes()])]);
    let common_name = attribute(b"\x06\x03\x55\x04\x03", 0x0C, " ä,\0# ");
    let email = attribute(&pkcs(&[9, 1]), 0x16, "a@b");
    let country = attribute(b"\x06\x03\x55\x04\x06", 0x13, "DE");
    inputs([asn1(0x30, &[&asn1(0x31, &[&country]), &asn1(0x31, &[&common_name, &email])])])
}

/// What was read must mean the same after it is written.
fn read_properties(_: &LoginState, input: &FuzzInput) -> Result<bool, String> {
    let Ok(entries) = properties::parse(&input.bytes) else { return Ok(false) };
    let Some(entry) = entries.first() else { return Ok(true) };
    let mut text = String::new();
    properties::write_entry(&mut text, &entry.key, &entry.value)
        .map_err(|error| error.to_string())?;
    match properties::parse(text.as_bytes()).as_deref() {
        Ok([again]) if (&again.key, &again.value) == (&entry.key, &entry.value) => Ok(true),
        again => Err(format!("{entry:?} is written as {text:?} and read as {again:?}")),
    }
}

fn join_tokens(_: &LoginState) -> Vec<FuzzInput> {
    let token = JoinSecret::from_bytes(&[7; SECRET_BYTES]).map(|secret| JoinToken {
        address: "a:1".to_owned(),
        authority: authority::Fingerprint([9; 32]),
        secret,
    });
    inputs([token.map(|token| token.to_string()).unwrap_or_default().into()])
}

fn read_join_token(_: &LoginState, input: &FuzzInput) -> Result<bool, String> {
    let text = String::from_utf8_lossy(&input.bytes);
    match text.parse::<JoinToken>() {
        Ok(token) if token.to_string() != text.trim() => Err("a token has two spellings".into()),
        parsed => Ok(parsed.is_ok()),
    }
}
