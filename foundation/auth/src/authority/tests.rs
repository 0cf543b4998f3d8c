use std::process::Command;

use super::*;
use crate::node_certificate::{NodeCertificate, NodeKey};
use crate::tls::{Identity, subject};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Runs openssl in a directory and returns its output.
fn openssl(directory: &std::path::Path, arguments: &str) -> String {
    let mut command = Command::new("openssl");
    let output = command.args(arguments.split(' ')).current_dir(directory).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    String::from_utf8_lossy(&text).into_owned()
}

/// Java, librdkafka and others must accept the certificates, and nodes must get the expected
/// principal.
#[test]
fn others_accept_the_certificates_of_nodes() {
    let now = SystemTime::now();
    let authority = Authority::create(now).unwrap();
    let hosts = ["kafka1.example", "10.0.0.1", "::1", "not a host"].map(str::to_owned);
    let node = authority.certify_node(&hosts, now, DAY).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    std::fs::write(path.join("ca.pem"), authority.certificate_pem()).unwrap();
    std::fs::write(path.join("node.pem"), &node).unwrap();
    for purpose in ["sslserver", "sslclient"] {
        for name in ["-verify_hostname kafka1.example", "-verify_ip 10.0.0.1", "-verify_ip ::1"] {
            let verify = format!("verify -x509_strict -CAfile ca.pem -purpose {purpose} {name}");
            assert_eq!(openssl(path, &format!("{verify} node.pem")), "node.pem: OK\n");
        }
    }
    let rejected = openssl(path, "verify -CAfile ca.pem -verify_hostname other.example node.pem");
    assert!(rejected.contains("hostname mismatch"), "{rejected}");
    let displayed = openssl(path, "x509 -in ca.pem -noout -fingerprint -sha256");
    assert!(displayed.contains(&authority.fingerprint().to_string()), "{displayed}");
    let identity = Identity::read(node.as_bytes(), node.as_bytes()).unwrap();
    let principal = format!("User:{}", subject(&identity.chain[0]).unwrap());
    assert_eq!(principal, NODE_PRINCIPAL);
}

/// After a restart, a node can renew its certificate and never signs with another CA's key.
#[test]
fn an_authority_is_read_again() {
    let now = SystemTime::now();
    let (authority, other) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
    let read = Authority::read(&authority.certificate_pem(), &authority.key_pem()).unwrap();
    assert_eq!(read.fingerprint(), authority.fingerprint());
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    std::fs::write(path.join("ca.pem"), authority.certificate_pem()).unwrap();
    std::fs::write(path.join("node.pem"), read.certify_node(&[], now, DAY).unwrap()).unwrap();
    assert_eq!(openssl(path, "verify -CAfile ca.pem node.pem"), "node.pem: OK\n");
    let rejected = Authority::read(&authority.certificate_pem(), &other.key_pem());
    assert_eq!(rejected.unwrap_err(), AuthorityError::OtherKey);
    let rejected = Authority::read(&authority.certificate_pem(), "").unwrap_err();
    assert_eq!(rejected, AuthorityError::NoKey);
    assert!(!format!("{authority:?}").contains("PRIVATE"));
}

fn issue(ca: &Authority, key: &NodeKey, hosts: &[String], now: SystemTime) -> String {
    let requested = RequestedKey::from_request(&key.signing_request().unwrap()).unwrap();
    ca.certify_key((7, &requested), hosts, now, 3 * DAY).unwrap()
}

#[test]
fn a_certificate_names_its_node_its_key_and_its_hosts() {
    let now = SystemTime::now();
    let (ca, other) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
    let key = NodeKey::generate().unwrap();
    let hosts = ["kafka1.example", "10.0.0.1", "::1", "*.example", ""].map(str::to_owned);
    let certificate = NodeCertificate::from_pem(&issue(&ca, &key, &hosts, now)).unwrap();
    assert_eq!((certificate.node_id, certificate.key), (Some(7), key.fingerprint()));
    assert!(certificate.is_signed_by(&ca.certificate_pem()));
    assert!(!certificate.is_signed_by(&other.certificate_pem()));
    assert!(certificate.covers(&hosts) && !certificate.covers(&["10.0.0.2".to_owned()]));
    let is_due = [now - 2 * DAY, now, now + DAY].map(|at| certificate.needs_renewal(at));
    assert_eq!(is_due, [true, false, true]);
}

#[test]
fn a_signing_request_with_a_wrong_signature_is_rejected() {
    let request = NodeKey::generate().unwrap().signing_request().unwrap();
    let mut der = X509Req::from_pem(request.as_bytes()).unwrap().to_der().unwrap();
    *der.last_mut().unwrap() ^= 1;
    assert!(RequestedKey::from_request(&pem("CERTIFICATE REQUEST", &der)).is_none());
}

#[test]
fn openssl_accepts_a_cross_signed_chain_with_either_ca() {
    let now = SystemTime::now();
    let (old, new) = (Authority::create(now).unwrap(), Authority::create(now).unwrap());
    assert!(old.allows_cross_signing());
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| std::fs::write(directory.path().join(name), text);
    write("node.pem", issue(&new, &NodeKey::generate().unwrap(), &[], now)).unwrap();
    write("chain.pem", old.cross_sign(&new, now).unwrap() + &old.certificate_pem()).unwrap();
    for trusted in [old, new] {
        write("ca.pem", trusted.certificate_pem()).unwrap();
        let verify = "verify -x509_strict -CAfile ca.pem -untrusted chain.pem node.pem";
        assert_eq!(openssl(directory.path(), verify), "node.pem: OK\n");
    }
}
