//! Which certificates are accepted. The interop suite `keystores` compares many more with Kafka.

use std::sync::Arc;

use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::super::encryption::IterationBudget;
use super::super::signing::certified_key;
use super::super::store_entries::{KeyEntry, StoredKey};
use super::*;

const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
/// The extensions that OpenSSL 1 writes when it is given only names.
pub(super) const NO_KEY_IDS: &str =
    "subjectAltName=DNS:a.example\nsubjectKeyIdentifier=none\nauthorityKeyIdentifier=none\n";
const TLS12: TlsVersions = TlsVersions { tls12: true, tls13: false };

/// Issues a certificate with these further options of `openssl x509`. It has only the `extensions`
/// that are given, and without any is of version 1.
pub(super) fn issue(
    ca: &Authority,
    key: &str,
    subject: &str,
    extensions: &str,
    options: &str,
) -> Identity {
    ca.openssl(&format!("req -newkey {key} -nodes -keyout one.key -out one.csr -subj {subject}"));
    std::fs::write(ca.path("extensions"), extensions).unwrap();
    let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
    ca.openssl(&format!(
        "x509 -req -in one.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out one.pem {extensions} \
         {options}"
    ));
    Identity::read(&ca.read("one.key"), &ca.read("one.pem")).unwrap()
}

/// Both ends present `identity` and trust `trusted`, as nodes do.
fn mutual(identity: &Identity, trusted: &CertificateStore) -> (ServerTls, ClientTls) {
    let authorities = Some(trusted.clone());
    let server = ServerTls {
        identity: identity.clone(),
        client_auth: ClientAuth::Required,
        authorities: authorities.clone(),
        versions: TlsVersions::default(),
    };
    (server, ClientTls { authorities, identity: Some(identity.clone()), ..ClientTls::default() })
}

fn assert_accepted(identity: &Identity, trusted: &CertificateStore) {
    let (mut server, client) = mutual(identity, trusted);
    for versions in [TlsVersions::default(), TLS12] {
        server.versions = versions;
        assert_eq!(handshake(&server, &client, "a.example"), Ok(Some("CN=a.example".to_owned())));
    }
}

fn verify(identity: &Identity, trusted: &CertificateStore, host: &str) -> Result<(), String> {
    let host = host.try_into().unwrap();
    let (role, now) = (PeerRole::Server(Some(&host)), std::time::SystemTime::now());
    let verified = Truststore::new(trusted).unwrap().verify(&identity.chain[0], &[], role, now);
    verified.map_err(|error| error.to_string())
}

#[test]
fn a_version_1_certificate_with_the_host_in_its_cn_is_accepted() {
    let ca = Authority::new();
    assert_accepted(&issue(&ca, P256, "/CN=a.example", "", ""), &store(&ca));
}

#[test]
fn a_self_signed_p521_certificate_in_the_truststore_is_accepted() {
    let ca = Authority::new();
    ca.openssl(&format!(
        "req -x509 -newkey {P521} -nodes -keyout own.key -out own.pem -subj /CN=a.example"
    ));
    let identity = Identity::read(&ca.read("own.key"), &ca.read("own.pem")).unwrap();
    assert_accepted(&identity, &CertificateStore(identity.chain.clone()));
    assert_eq!(verify(&identity, &store(&ca), "a.example"), Err("UnknownIssuer".to_owned()));
}

#[test]
fn each_of_two_cas_with_the_same_name_is_tried() {
    let cas = [Authority::new(), Authority::new()];
    let trusted = CertificateStore(cas.iter().flat_map(|ca| store(ca).0).collect());
    for ca in &cas {
        assert_accepted(&issue(ca, P256, "/CN=a.example", "", ""), &trusted);
    }
}

/// A CA with the subject `CN=a.example` and these extensions.
fn authority_with(extensions: &str) -> Authority {
    let ca = Authority::new();
    std::fs::write(ca.path("extensions"), extensions).unwrap();
    ca.openssl("req -new -key ca.key -out ca.csr -subj /CN=a.example");
    ca.openssl("x509 -req -in ca.csr -signkey ca.key -extfile extensions -out ca.pem");
    ca
}

#[test]
fn a_certificate_with_the_subject_of_its_ca_is_accepted() {
    let ca = authority_with("basicConstraints=CA:TRUE");
    assert_accepted(&issue(&ca, P256, "/CN=a.example", NO_KEY_IDS, ""), &store(&ca));
}

#[test]
fn a_certificate_with_the_subject_of_its_ca_is_still_verified() {
    let [ca, namesake] = [(); 2].map(|()| authority_with("basicConstraints=CA:TRUE"));
    for (issuer, extension, host, reason) in [
        (&namesake, "", "a.example", "UnknownIssuer"),
        (&ca, "", "b.example", "NotValidForName"),
        (&ca, "extendedKeyUsage=clientAuth", "a.example", "InvalidPurpose"),
        (&ca, "keyUsage=keyAgreement", "a.example", "InvalidPurpose"),
    ] {
        let identity = issue(issuer, P256, "/CN=a.example", &[NO_KEY_IDS, extension].concat(), "");
        assert_eq!(verify(&identity, &store(&ca), host), Err(reason.to_owned()), "{extension}");
    }
}

#[test]
fn a_certificate_with_the_subject_of_its_ca_needs_an_alternative_name_and_is_no_ca() {
    let ca = authority_with("basicConstraints=CA:TRUE");
    let without_names =
        NO_KEY_IDS.replace("subjectAltName=DNS:a.example", "basicConstraints=CA:FALSE");
    for extensions in [without_names, format!("{NO_KEY_IDS}basicConstraints=CA:TRUE")] {
        let identity = issue(&ca, P256, "/CN=a.example", &extensions, "");
        assert!(verify(&identity, &store(&ca), "a.example").is_err(), "{extensions}");
    }
}

#[test]
fn an_ec_key_is_preferred_and_then_the_alias_that_java_finds_first() {
    let ca = Authority::new();
    let mut entries = StoreEntries::new(IterationBudget(0));
    // A Java `HashMap` iterates these aliases in alphabetical order.
    for (alias, key) in [("a", "rsa:2048"), ("c", P256), ("b", P256)] {
        let Identity { chain, key } = issue(&ca, key, &format!("/CN={alias}"), "", "");
        entries.keys.push(KeyEntry { alias: alias.to_owned(), key: StoredKey::Plain(key), chain });
    }
    assert_eq!(subject(&entries.chain()[0]).as_deref(), Some("CN=b"));
}

#[test]
fn a_trusted_certificate_that_is_no_ca_cannot_issue_its_own_subject() {
    for extensions in [
        "basicConstraints=CA:FALSE",
        "subjectKeyIdentifier=hash",
        "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature",
    ] {
        let ca = authority_with(extensions);
        let identity = issue(&ca, P256, "/CN=a.example", NO_KEY_IDS, "");
        assert!(verify(&identity, &store(&ca), "a.example").is_err(), "{extensions}");
    }
}

#[test]
fn the_purposes_of_a_trusted_ca_do_not_restrict_its_certificates() {
    let ca = authority_with("basicConstraints=CA:TRUE\nextendedKeyUsage=clientAuth");
    let identity = issue(&ca, P256, "/CN=broker", "subjectAltName=DNS:a.example", "");
    assert_eq!(verify(&identity, &store(&ca), "a.example"), Ok(()));
}

#[test]
fn host_names_match_as_in_java() {
    let ca = Authority::new();
    for (subject, names, accepted, rejected) in [
        ("/CN=a.example", "DNS:b.example", "B.example.", &["a.example"][..]),
        ("/CN=a.example", "IP:10.0.0.1", "a.example", &["10.0.0.2", "b.example"]),
        ("/CN=a.example/CN=b.example", "IP:::1", "b.example", &["a.example"]),
        ("/CN=10.0.0.2", "IP:10.0.0.1", "10.0.0.1", &["10.0.0.2"]),
        ("/CN=x", "DNS:*.a.example", "b.a.example", &["a.example", "c.b.a.example"]),
        ("/CN=x", "DNS:b*.a.example,DNS:c.example", "c.example", &["b1.a.example"]),
        ("/CN=*.a.example", "IP:::1", "b.a.example", &["a.example"]),
    ] {
        let identity = issue(&ca, P256, subject, &format!("subjectAltName={names}"), "");
        assert_eq!(verify(&identity, &store(&ca), accepted), Ok(()), "{subject} {names}");
        for host in rejected {
            let error = verify(&identity, &store(&ca), host).unwrap_err();
            assert!(error.contains("not valid for name"), "{host}: {error}");
        }
    }
}

#[test]
fn weak_and_misused_certificates_are_rejected() {
    let ca = Authority::new();
    for (key, extensions, options, reason) in [
        ("rsa:1024", "", "", "key too weak"),
        ("ec -pkeyopt ec_paramgen_curve:P-224", "", "", "P-256"),
        (P256, "", "-sha1", "too weak"),
        (P256, "", "-sha224", "SHA-256"),
        (P256, "extendedKeyUsage=clientAuth", "", "InvalidPurpose"),
        (P256, "extendedKeyUsage=anyExtendedKeyUsage", "", "InvalidPurpose"),
        (P256, "extendedKeyUsage=nsSGC", "", "InvalidPurpose"),
        (P256, "keyUsage=keyAgreement", "", "InvalidPurpose"),
    ] {
        let identity = issue(&ca, key, "/CN=a.example", extensions, options);
        let error = verify(&identity, &store(&ca), "a.example").unwrap_err();
        assert!(error.contains(reason), "{key} {extensions} {options}: {error}");
    }
}

#[test]
fn a_copied_certificate_without_its_key_is_rejected() {
    let ca = Authority::new();
    let [owner, other] = [(); 2].map(|()| issue(&ca, P256, "/CN=a.example", "", ""));
    let copied = CertifiedKey::new(owner.chain.clone(), certified_key(&other).unwrap().key);
    let copied = Arc::new(SingleCertAndKey::from(copied));
    let (mut server, client) = mutual(&owner, &store(&ca));
    for versions in [TlsVersions::default(), TLS12] {
        server.versions = versions;
        let (server, client) = (server_config(&server).unwrap(), client_config(&client).unwrap());
        let (mut fake_server, mut fake_client) = ((*server).clone(), (*client).clone());
        fake_server.cert_resolver = copied.clone();
        fake_client.client_auth_cert_resolver = copied.clone();
        for (server, client) in [(Arc::new(fake_server), client), (server, Arc::new(fake_client))] {
            let error = try_handshake(&server, &client, "a.example").unwrap_err();
            assert!(error.contains("BadSignature"), "{error}");
        }
    }
}

#[test]
fn a_key_of_another_certificate_is_rejected_at_the_start() {
    let ca = Authority::new();
    for key in [P256, P521] {
        let [one, other] = [(); 2].map(|()| issue(&ca, key, "/CN=a.example", "", ""));
        let error = server_of(Identity { key: other.key, ..one }).unwrap_err();
        assert!(error.contains("does not match"), "{error}");
    }
}
