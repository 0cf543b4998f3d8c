//! The formats and spellings of stores, and what errors reveal about them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::*;

// Written by `testing/interop/keystores/generate.sh`.
/// A key with the chain `CN=of-middle`, `CN=middle`.
const JKS: &[u8] = include_bytes!("../../../tests/fixtures/keytool.jks");
const JKS_TRUSTSTORE: &[u8] = include_bytes!("../../../tests/fixtures/trust.jks");
/// Its key has the password `different`.
const KEY_PASSWORD: &[u8] = include_bytes!("../../../tests/fixtures/key-password.p12");

fn open(bytes: &[u8], store: &str, key: &str) -> Result<Identity, StoreError> {
    Identity::open(bytes, bytes, StorePasswords { store: Some(store), key: Some(key) })
}

fn subjects(certificates: &[rustls::pki_types::CertificateDer<'_>]) -> Vec<String> {
    certificates.iter().filter_map(|certificate| subject(certificate)).collect()
}

#[test]
fn a_jks_keystore_is_read_with_its_chain() {
    let identity = open(JKS, "changeit", "").unwrap();
    assert_eq!(subjects(&identity.chain), ["CN=of-middle", "CN=middle"]);
    assert_eq!(server_of(identity), Ok(()));
    assert_eq!(open(JKS, "wrong", "changeit").unwrap_err(), StoreError::WrongPassword);
    assert_eq!(open(JKS, "changeit", "wrong").unwrap_err(), StoreError::WrongKeyPassword);
}

#[test]
fn a_jks_store_trusts_its_entries_but_not_the_cas_of_its_keys() {
    for password in [None, Some("changeit")] {
        let trusted = |bytes| subjects(&CertificateStore::open(bytes, password).unwrap().0);
        assert_eq!(trusted(JKS_TRUSTSTORE), ["CN=ca"]);
        assert_eq!(trusted(JKS), ["CN=of-middle"]);
    }
}

#[test]
fn a_pkcs12_key_may_have_its_own_password() {
    assert_eq!(server_of(open(KEY_PASSWORD, "changeit", "different").unwrap()), Ok(()));
    assert_eq!(open(KEY_PASSWORD, "changeit", "").unwrap_err(), StoreError::WrongKeyPassword);
}

#[test]
fn an_empty_pkcs12_password_is_the_same_as_none() {
    let ca = Authority::new();
    ca.issue(P256, "/CN=a", "DNS:a");
    for options in ["", "-legacy", "-nomac", "-keypbe NONE -certpbe NONE"] {
        ca.openssl(&format!(
            "pkcs12 -export -inkey one.key -in one.pem -passout pass: -out one.p12 {options}"
        ));
        let bytes = ca.read("one.p12");
        assert_eq!(server_of(open(&bytes, "", "").unwrap()), Ok(()), "{options}");
        assert_eq!(server_of(Identity::read(&bytes, &bytes).unwrap()), Ok(()), "{options}");
    }
}

#[test]
fn iterations_beyond_the_budget_are_not_computed() {
    let error = parse_store(JAVA17, Some("changeit"), 100).unwrap_err();
    assert_eq!(error, StoreError::UnknownEncryption);
}

#[test]
fn pem_means_the_same_in_every_spelling() {
    let (key, chain) = Authority::new().issue(P256, "/CN=a", "DNS:a");
    let expected = Identity::read(&key, &chain).unwrap();
    let text = String::from_utf8([key, chain].concat()).unwrap();
    let marked = format!("\u{feff}{text}");
    let line_ends = [" ", "", "\r\n", "\r", "\\n", "\\r\\n", "\\\\n", " \\\n  ", "\n\t"];
    let spellings = line_ends.map(|end| text.replace('\n', end).into_bytes()).into_iter().chain([
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        [b"subject=M\xfcller\n", text.as_bytes()].concat(),
        marked.clone().into_bytes(),
    ]);
    for (index, bytes) in spellings.enumerate() {
        let read = Identity::read(&bytes, &bytes).unwrap();
        assert_eq!((&read.key, &read.chain), (&expected.key, &expected.chain), "spelling {index}");
    }
}

#[test]
fn a_certificate_that_is_commented_out_is_not_trusted() {
    let (old, new) = (Authority::new(), Authority::new());
    let commented = String::from_utf8(old.read("ca.pem")).unwrap().replace('\n', "\n# ");
    let text = [b"# ", commented.as_bytes(), b"\n", &new.read("ca.pem")].concat();
    assert_eq!(CertificateStore::read(&text), Ok(store(&new)));
}

/// How a few bytes of a secret would look in a message.
fn encodings(bytes: &[u8]) -> [String; 6] {
    let join = |format: fn(&u8) -> String, separator| {
        bytes.iter().map(format).collect::<Vec<_>>().join(separator)
    };
    [
        join(u8::to_string, ", "),
        join(u8::to_string, " "),
        join(|byte| format!("{byte:02x}"), ""),
        join(|byte| format!("{byte:02X}"), ":"),
        BASE64.encode(bytes)[..6].to_owned(),
        bytes.escape_ascii().to_string(),
    ]
}

#[test]
fn no_error_quotes_a_damaged_key_or_store() {
    let ca = Authority::new();
    let (key, chain) = ca.issue(P256, "/CN=a", "DNS:a");
    let plain = "-keypbe NONE -certpbe NONE";
    ca.openssl(&format!(
        "pkcs12 -export -inkey one.key -in one.pem -passout pass: -out one.p12 {plain}"
    ));
    let der = Identity::read(&key, &chain).unwrap().key.secret_der().to_vec();
    let (base64, pem) = (BASE64.encode(&der), String::from_utf8(key).unwrap());
    let stores = [
        pem.replace('\n', " ").into_bytes(),
        pem.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY").into_bytes(),
        pem.replace("PRIVATE KEY", "CERTIFICATE").into_bytes(),
        pem.replacen("KEY-----\n", "KEY ", 1).into_bytes(),
        pem.into_bytes(),
        der.clone(),
        ca.read("one.p12"),
        JKS.to_vec(),
    ];
    let mut messages = std::collections::BTreeSet::new();
    for store in &stores {
        for position in (0..store.len()).step_by(7) {
            let mut changed = store.clone();
            changed[position] ^= 0x41;
            for damaged in [&changed[..], &store[..position]] {
                let as_key =
                    Identity::read(damaged, &chain).map(|key| LiveIdentity::new(key, None));
                let as_trust = CertificateStore::read(damaged).map(|it| Truststore::new(&it));
                for error in [as_key.map(Result::err), as_trust.map(Result::err)] {
                    messages.extend(match error {
                        Ok(error) => error.map(|error| format!("{error} {error:?}")),
                        Err(error) => Some(format!("{error} {error:?}")),
                    });
                }
            }
        }
    }
    assert!(messages.len() > 8, "{messages:#?}");
    let messages = Vec::from_iter(messages).join("\n");
    for window in der.windows(5).chain(base64.as_bytes().windows(6)) {
        let quoted = encodings(window).into_iter().find(|text| messages.contains(text));
        assert_eq!(quoted, None, "{messages}");
    }
}
