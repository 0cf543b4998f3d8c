//! A certificate authority and an identity provider's signing key.

use std::fs;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use milena_harness::command::stdout_of;
use milena_harness::process::broker::now_ms;
use openssl::asn1::Asn1Time;
use openssl::bn::BigNum;
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::x509::extension::{BasicConstraints, KeyUsage, SubjectAlternativeName};
use openssl::x509::{X509, X509Builder, X509NameBuilder};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};

/// The serial number of every certificate that a CA issues.
const SERIAL: u32 = 2;

/// A time after the end of any test, in seconds since 1970.
pub fn tomorrow() -> i64 {
    now_ms() / 1000 + 24 * 3600
}

pub struct CertificateAuthority {
    key: PKey<Private>,
    certificate: X509,
}

fn new_key() -> PKey<Private> {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).unwrap();
    PKey::from_ec_key(EcKey::generate(&curve).unwrap()).unwrap()
}

/// A certificate that is its own issuer, and not signed yet.
fn draft(name: &str, key: &PKey<Private>, serial: u32, expires_at_s: i64) -> X509Builder {
    let mut subject = X509NameBuilder::new().unwrap();
    subject.append_entry_by_nid(Nid::COMMONNAME, name).unwrap();
    let subject = subject.build();
    let mut draft = X509::builder().unwrap();
    draft.set_version(2).unwrap();
    draft.set_serial_number(&BigNum::from_u32(serial).unwrap().to_asn1_integer().unwrap()).unwrap();
    draft.set_subject_name(&subject).unwrap();
    draft.set_issuer_name(&subject).unwrap();
    draft.set_pubkey(key).unwrap();
    draft.set_not_before(&Asn1Time::from_unix(now_ms() / 1000 - 3600).unwrap()).unwrap();
    draft.set_not_after(&Asn1Time::from_unix(expires_at_s).unwrap()).unwrap();
    draft
}

fn to_pem(key: &PKey<Private>, certificate: &X509) -> String {
    let parts = [key.private_key_to_pem_pkcs8().unwrap(), certificate.to_pem().unwrap()];
    String::from_utf8(parts.concat()).unwrap()
}

impl CertificateAuthority {
    pub fn new(name: &str) -> Self {
        let key = new_key();
        let mut draft = draft(name, &key, 1, tomorrow());
        draft.append_extension(BasicConstraints::new().critical().ca().build().unwrap()).unwrap();
        let usage = KeyUsage::new().key_cert_sign().crl_sign().build();
        draft.append_extension(usage.unwrap()).unwrap();
        draft.sign(&key, MessageDigest::sha256()).unwrap();
        Self { key, certificate: draft.build() }
    }

    pub fn certificate_pem(&self) -> String {
        String::from_utf8(self.certificate.to_pem().unwrap()).unwrap()
    }

    /// A private key and its certificate, in PEM.
    pub fn issue(&self, name: &str, expires_at_s: i64) -> String {
        let key = new_key();
        let mut draft = draft(name, &key, SERIAL, expires_at_s);
        draft.set_issuer_name(self.certificate.subject_name()).unwrap();
        let context = draft.x509v3_context(Some(&self.certificate), None);
        let names = SubjectAlternativeName::new().dns("localhost").build(&context).unwrap();
        draft.append_extension(names).unwrap();
        draft.sign(&self.key, MessageDigest::sha256()).unwrap();
        to_pem(&key, &draft.build())
    }

    /// A revocation list in PEM, which names either all certificates of this CA or none.
    pub fn revocation_list(&self, revokes: bool) -> String {
        let directory = tempfile::tempdir().unwrap();
        let entry = format!("R\t491231000000Z\t200101000000Z\t{SERIAL:02X}\tunknown\t/CN=any\n");
        for (name, text) in [
            ("ca.pem", to_pem(&self.key, &self.certificate)),
            ("index", if revokes { entry } else { String::new() }),
            ("number", "01\n".to_owned()),
            ("config", "[ca]\ndefault_ca=test\n[test]\ndatabase=index\ncrlnumber=number\n".into()),
        ] {
            fs::write(directory.path().join(name), text).unwrap();
        }
        let line = "ca -gencrl -config config -cert ca.pem -keyfile ca.pem -md sha256 -crldays 2";
        stdout_of(Command::new("openssl").args(line.split(' ')).current_dir(&directory))
    }
}

pub struct SigningKey {
    id: &'static str,
    pair: EcdsaKeyPair,
}

impl SigningKey {
    pub fn new(id: &'static str) -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        Self { id, pair: EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap() }
    }

    /// Its entry in a key set.
    pub fn web_key(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
        json!({ "kty": "EC", "crv": "P-256", "kid": self.id, "x": x, "y": y })
    }

    /// A bearer token.
    pub fn issue(&self, user: &str, expires_at_s: i64) -> String {
        self.issue_in(&[], user, expires_at_s)
    }

    /// A bearer token with the claim `groups`.
    pub fn issue_in(&self, groups: &[&str], user: &str, expires_at_s: i64) -> String {
        self.issue_by("issuer", groups, user, expires_at_s)
    }

    pub fn issue_by(&self, issuer: &str, groups: &[&str], user: &str, expires_at_s: i64) -> String {
        let header = json!({ "alg": "ES256", "kid": self.id });
        let claims = json!({
            "iss": issuer, "aud": "kafka", "sub": user, "groups": groups,
            "iat": now_ms() / 1000 - 60, "exp": expires_at_s,
        });
        let signed =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}
