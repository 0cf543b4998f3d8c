//! Revocation lists, and truststores that change.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::{ClientConfig, ServerConfig};

use super::certificates::{NO_KEY_IDS, issue};
use super::*;

/// Writes `crl.pem`, which lists the certificates in these files and those revoked before.
fn revoke(ca: &Authority, certificates: &[&str]) {
    fs::write(ca.path("ca.cnf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\n").unwrap();
    fs::OpenOptions::new().create(true).append(true).open(ca.path("index")).unwrap();
    let command = "ca -config ca.cnf -cert ca.pem -keyfile ca.key -md sha256";
    certificates.iter().for_each(|file| ca.openssl(&format!("{command} -revoke {file}")));
    ca.openssl(&format!("{command} -gencrl -crldays 2 -out crl.pem"));
}

fn watch(ca: &Authority, truststore: &str, crl: &str) -> Result<Arc<LiveTruststore>, TlsError> {
    let (truststore, crl) = (ca.path(truststore), Some(ca.path(crl)));
    let certificates = CertificateStore::read(&fs::read(&truststore).unwrap()).unwrap();
    let files = TruststoreFiles { truststore: Some(truststore), password: None, crl };
    LiveTruststore::new(Some(&certificates), files)
}

fn server(identity: &Identity, truststore: &Arc<LiveTruststore>) -> Arc<ServerConfig> {
    let (identity, truststore) = (LiveIdentity::new(identity.clone(), None), truststore.clone());
    let suites = TlsVersions::default().cipher_suites();
    live_server_config(identity.unwrap(), Some(truststore), ClientAuth::Required, &suites).unwrap()
}

/// A client that resumes sessions if the server lets it.
fn client(identity: &Identity, ca: &Authority) -> Arc<ClientConfig> {
    let (authorities, identity) = (Some(store(ca)), Some(identity.clone()));
    client_config(&ClientTls { authorities, identity, ..ClientTls::default() }).unwrap()
}

fn connect(server: &Arc<ServerConfig>, client: &Arc<ClientConfig>) -> Result<(), String> {
    try_handshake(server, client, "a").map(drop)
}

#[test]
fn a_revoked_client_is_rejected_also_if_it_was_connected_before() {
    let ca = Authority::new();
    let [node, alice] = ["/CN=node", "/CN=alice"].map(|subject| identity(&ca, subject, "DNS:a"));
    revoke(&ca, &[]);
    let truststore = watch(&ca, "ca.pem", "crl.pem").unwrap();
    let (server, of_alice) = (server(&node, &truststore), client(&alice, &ca));
    assert_eq!(connect(&server, &of_alice), Ok(()));
    assert_eq!(truststore.reload(), Ok(false));
    assert!(truststore.still_accepts_client(&alice.chain, SystemTime::now()));

    revoke(&ca, &["one.pem"]);
    assert_eq!(truststore.reload(), Ok(true));
    assert!(!truststore.still_accepts_client(&alice.chain, SystemTime::now()));
    assert!(connect(&server, &of_alice).unwrap_err().contains("Revoked"));
    assert_eq!(connect(&server, &client(&node, &ca)), Ok(()));
}

#[test]
fn a_certificate_with_the_subject_of_its_ca_can_be_revoked() {
    let ca = Authority::new();
    let chain = issue(&ca, P256, "/CN=authority", NO_KEY_IDS, "").chain;
    for (revoked, is_accepted) in [(&[][..], true), (&["one.pem"], false)] {
        revoke(&ca, revoked);
        let truststore = watch(&ca, "ca.pem", "crl.pem").unwrap();
        assert_eq!(truststore.still_accepts_client(&chain, SystemTime::now()), is_accepted);
    }
}

#[test]
fn a_client_rejects_a_server_that_a_list_in_der_revokes() {
    let ca = Authority::new();
    let node = identity(&ca, "/CN=node", "DNS:a");
    revoke(&ca, &["one.pem"]);
    ca.openssl("crl -in crl.pem -outform DER -out crl.der");
    let truststore = watch(&ca, "ca.pem", "crl.der").unwrap();
    let server = server(&node, &truststore);
    let suites = TlsVersions::default().cipher_suites();
    let client = live_client_config(None, truststore, HostCheck::Https, &suites);
    let error = connect(&server, &client.unwrap()).unwrap_err();
    assert!(error.starts_with("client: ") && error.contains("Revoked"), "{error}");
}

#[test]
fn a_root_revokes_an_intermediate_ca_even_if_that_is_trusted_itself() {
    let (root, middle) = (Authority::new(), Authority::new());
    root.issue(P256, "/CN=middle", "DNS:middle -addext basicConstraints=CA:TRUE");
    fs::write(middle.path("ca.pem"), root.read("one.pem")).unwrap();
    fs::write(middle.path("ca.key"), root.read("one.key")).unwrap();
    fs::write(root.path("both.pem"), [root.read("one.pem"), root.read("ca.pem")].concat()).unwrap();
    let mut chain = identity(&middle, "/CN=alice", "DNS:a").chain;
    chain.extend(store(&middle).0);
    for (revoked, is_accepted) in [(&[][..], true), (&["one.pem"], false)] {
        revoke(&root, revoked);
        for trusted in ["ca.pem", "both.pem"] {
            let truststore = watch(&root, trusted, "crl.pem").unwrap();
            assert_eq!(truststore.still_accepts_client(&chain, SystemTime::now()), is_accepted);
        }
    }
}

#[test]
fn a_list_that_is_missing_malformed_or_of_another_ca_is_an_error() {
    let (ca, namesake) = (Authority::new(), Authority::new());
    revoke(&namesake, &[]);
    fs::write(ca.path("foreign.pem"), namesake.read("crl.pem")).unwrap();
    fs::write(ca.path("empty.pem"), "").unwrap();
    for (file, reason) in [
        ("missing.pem", "No such file"),
        ("empty.pem", "not a certificate revocation list"),
        ("ca.pem", "not a certificate revocation list"),
        ("foreign.pem", "CN=authority is not signed by a CA of the truststore"),
    ] {
        let error = watch(&ca, "ca.pem", file).unwrap_err().to_string();
        assert!(error.contains(file) && error.contains(reason), "{error}");
    }
}

#[test]
fn a_damaged_or_stale_list_leaves_its_revocations_in_force() {
    let ca = Authority::new();
    let alice = identity(&ca, "/CN=alice", "DNS:a");
    revoke(&ca, &["one.pem"]);
    let truststore = watch(&ca, "ca.pem", "crl.pem").unwrap();
    fs::write(ca.path("crl.pem"), "half a file").unwrap();
    assert!(truststore.reload().is_err() && truststore.reload().is_err());
    let (now, later) = (SystemTime::now(), SystemTime::now() + Duration::from_secs(3 * 24 * 3600));
    assert!(!truststore.has_stale_crl(now) && truststore.has_stale_crl(later));
    assert!(!truststore.still_accepts_client(&alice.chain, later));
}

#[test]
fn a_ca_is_removed_even_if_its_list_stays_behind() {
    let (old, new) = (Authority::new(), Authority::new());
    let alice = identity(&old, "/CN=alice", "DNS:a");
    revoke(&old, &[]);
    let truststore = watch(&old, "ca.pem", "crl.pem").unwrap();
    assert!(truststore.still_accepts_client(&alice.chain, SystemTime::now()));
    fs::write(old.path("ca.pem"), new.read("ca.pem")).unwrap();
    assert!(truststore.reload().is_err());
    assert!(!truststore.still_accepts_client(&alice.chain, SystemTime::now()));
}

#[test]
fn a_replaced_truststore_is_advertised_to_clients() {
    let ca = Authority::new();
    let truststore = LiveTruststore::new(Some(&store(&ca)), TruststoreFiles::default()).unwrap();
    let other = CertificateStore(identity(&ca, "/CN=other", "DNS:a").chain);
    assert!(truststore.replace(&other).unwrap() && !truststore.replace(&other).unwrap());
    let hints = truststore.issuer_hints().iter().map(|name| distinguished_name(name.as_ref()));
    assert_eq!(hints.collect::<Vec<_>>(), [Some("CN=other".to_owned())]);
}

#[test]
fn the_purposes_of_an_intermediate_ca_outside_the_truststore_restrict_its_certificates() {
    let (root, middle) = (Authority::new(), Authority::new());
    revoke(&root, &[]);
    let truststore = watch(&root, "ca.pem", "crl.pem").unwrap();
    for (purpose, is_accepted) in [("clientAuth", true), ("serverAuth", false)] {
        let extensions = "DNS:middle -addext basicConstraints=CA:TRUE -addext extendedKeyUsage";
        root.issue(P256, "/CN=middle", &format!("{extensions}={purpose}"));
        fs::write(middle.path("ca.pem"), root.read("one.pem")).unwrap();
        fs::write(middle.path("ca.key"), root.read("one.key")).unwrap();
        let mut chain = identity(&middle, "/CN=alice", "DNS:a").chain;
        chain.extend(store(&middle).0);
        assert_eq!(truststore.still_accepts_client(&chain, SystemTime::now()), is_accepted);
    }
}
