use super::*;

#[path = "../../../tests/authority/mod.rs"]
mod authority;
mod certificates;
mod formats;
mod revocation;

use authority::{Authority, P256};

// Made by Java 17 with `keytool -storepass changeit`.
/// `-genkeypair -keyalg EC`. Java omits the public key of elliptic curve keys.
const JAVA17: &[u8] = include_bytes!("../../../tests/fixtures/java17.p12");
/// `-genkeypair -keyalg RSA -J-Dkeystore.pkcs12.legacy`, with the ciphers of Java 8.
const JAVA8: &[u8] = include_bytes!("../../../tests/fixtures/java8.p12");
/// A store with the keys `one` and `two`.
const TWO_KEYS: &[u8] = include_bytes!("../../../tests/fixtures/two-keys.p12");
/// `-importcert` of a CA.
const TRUST: &[u8] = include_bytes!("../../../tests/fixtures/trust.p12");

fn store(authority: &Authority) -> CertificateStore {
    CertificateStore::read(&authority.read("ca.pem")).unwrap()
}

fn identity(authority: &Authority, subject: &str, names: &str) -> Identity {
    let (key, chain) = authority.issue(P256, subject, names);
    Identity::read(&key, &chain).unwrap()
}

/// Runs a handshake in memory. Returns the subject of the client's certificate.
fn handshake(server: &ServerTls, client: &ClientTls, host: &str) -> Result<Option<String>, String> {
    let (server, client) = (server_config(server).unwrap(), client_config(client).unwrap());
    let server = try_handshake(&server, &client, host)?;
    let certificate = server.peer_certificates().and_then(|chain| chain.first());
    Ok(certificate.and_then(|certificate| subject(certificate)))
}

#[test]
fn exactly_the_enabled_versions_are_negotiated() {
    let both = TlsVersions::default();
    for (names, expected) in [
        ("TLSv1.2,TLSv1.3", Some(both)),
        ("TLSv1.1, TLSv1.3", Some(TlsVersions { tls12: false, ..both })),
        ("TLSv1.2", Some(TlsVersions { tls13: false, ..both })),
        ("TLSv1.1", None),
        ("", None),
    ] {
        assert_eq!(TlsVersions::of_names(names.split(',')), expected, "{names:?}");
    }
}

#[test]
fn clients_and_servers_reject_untrusted_peers() {
    let (ours, foreign) = (Authority::new(), Authority::new());
    let mut server = ServerTls {
        identity: identity(&ours, "/CN=broker", "DNS:kafka.example"),
        client_auth: ClientAuth::None,
        authorities: Some(store(&ours)),
        versions: TlsVersions::default(),
    };
    let mut client = ClientTls { authorities: Some(store(&ours)), ..ClientTls::default() };
    assert_eq!(handshake(&server, &client, "kafka.example"), Ok(None));
    assert!(handshake(&server, &client, "other.example").unwrap_err().starts_with("client: "));
    client.host_check = HostCheck::Off;
    assert_eq!(handshake(&server, &client, "other.example"), Ok(None));
    let untrusting = ClientTls { authorities: Some(store(&foreign)), ..ClientTls::default() };
    assert!(handshake(&server, &untrusting, "kafka.example").is_err());

    server.client_auth = ClientAuth::Requested;
    assert_eq!(handshake(&server, &client, "kafka.example"), Ok(None));
    server.client_auth = ClientAuth::Required;
    assert!(handshake(&server, &client, "kafka.example").is_err());
    client.identity = Some(identity(&foreign, "/CN=mallory", "DNS:m.example"));
    assert!(handshake(&server, &client, "kafka.example").is_err());
    client.identity = Some(identity(&ours, "/C=DE/O=Acme,Inc/OU=dev/CN=alice", "DNS:a.example"));
    let name = r"CN=alice,OU=dev,O=Acme\,Inc,C=DE".to_owned();
    assert_eq!(handshake(&server, &client, "kafka.example"), Ok(Some(name)));
    server.versions.tls13 = false;
    assert!(handshake(&server, &client, "kafka.example").is_ok());
    server.authorities = None;
    assert!(matches!(server_config(&server), Err(TlsError::NoAuthorities)));
}

#[test]
fn stores_of_keytool_and_openssl_are_read() {
    let authority = Authority::new();
    let (key, chain) = authority.issue(P256, "/CN=broker", "DNS:kafka.example");
    let whole = [chain.clone(), authority.read("ca.pem")].concat();
    std::fs::write(authority.path("chain.pem"), &whole).unwrap();
    let expected = Identity::read(&key, &whole).unwrap();

    let passwords = StorePasswords { store: Some("päss word"), key: None };
    let export = "pkcs12 -export -inkey one.key -in chain.pem";
    for options in [
        "",
        "-legacy",
        "-keypbe AES-128-CBC -certpbe AES-192-CBC -macalg sha512",
        "-keypbe DES-EDE3-CBC -certpbe NONE -macalg sha1",
        "-legacy -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-RC2-128",
    ] {
        std::fs::write(authority.path("password"), "päss word").unwrap();
        authority.openssl(&format!("{export} {options} -passout file:password -out one.p12"));
        let store = authority.read("one.p12");
        let read = Identity::open(&store, &store, passwords).unwrap();
        assert_eq!(read.chain, expected.chain, "{options}");
        assert_eq!(server_of(read), Ok(()), "{options}");
        let wrong = StorePasswords { store: Some("pass word"), key: None };
        assert_eq!(Identity::open(&store, &store, wrong).unwrap_err(), StoreError::WrongPassword);
    }

    for store in [JAVA17, JAVA8] {
        let passwords = StorePasswords { store: Some("changeit"), key: None };
        let read = Identity::open(store, store, passwords).unwrap();
        assert_eq!(subject(&read.chain[0]).as_deref(), Some("CN=java"));
        assert_eq!(server_of(read), Ok(()));
        assert_eq!(CertificateStore::open(store, Some("changeit")).unwrap().0.len(), 1);
    }
}

/// Checks that a listener can use a key and its certificate.
fn server_of(identity: Identity) -> Result<(), String> {
    let settings = ServerTls {
        identity,
        client_auth: ClientAuth::None,
        authorities: None,
        versions: TlsVersions::default(),
    };
    server_config(&settings).map(drop).map_err(|error| error.to_string())
}

/// Nodes would trust other CAs than with the same truststore in Kafka.
#[test]
fn truststores_of_keytool_and_openssl_are_read() {
    let authority = Authority::new();
    let expected = store(&authority);
    let trusted = CertificateStore::open(TRUST, Some("changeit")).unwrap();
    let subjects = trusted.0.iter().map(|authority| subject(authority));
    assert_eq!(subjects.collect::<Vec<_>>(), [Some("CN=authority".to_owned())]);
    assert_eq!(CertificateStore::open(TRUST, Some("other")), Err(StoreError::WrongPassword));
    assert_eq!(CertificateStore::open(TRUST, None), Err(StoreError::PasswordNeeded));
    authority
        .openssl("pkcs12 -export -nokeys -in ca.pem -passout pass:x -certpbe NONE -out ca.p12");
    assert_eq!(CertificateStore::open(&authority.read("ca.p12"), None).as_ref(), Ok(&expected));
    // The store of a node trusts the node itself, and not all that its CA signs.
    authority.issue(P256, "/CN=a", "DNS:a");
    authority.openssl(
        "pkcs12 -export -inkey one.key -in one.pem -certfile ca.pem -passout pass:x -out one.p12",
    );
    let of_node = CertificateStore::open(&authority.read("one.p12"), Some("x")).unwrap();
    assert_eq!(of_node, CertificateStore::read(&authority.read("one.pem")).unwrap());
    let damaged = &TRUST[..TRUST.len() - 9];
    assert_eq!(CertificateStore::open(damaged, None), Err(StoreError::MalformedPkcs12));
}

#[test]
fn problems_of_keystores_are_named() {
    let authority = Authority::new();
    let (key, chain) = authority.issue(P256, "/CN=a", "DNS:a");
    let with_password = |key: &[u8], password| {
        Identity::open(key, &chain, StorePasswords { store: None, key: password })
    };
    let rejected = |key: &[u8], password| with_password(key, password).unwrap_err();
    for options in ["", "-v1 PBE-SHA1-3DES", "-v2 des3 -v2prf hmacWithSHA1"] {
        authority.openssl(&format!(
            "pkcs8 -topk8 -in one.key -out locked.key -passout pass:x {options}"
        ));
        let locked = authority.read("locked.key");
        let read = with_password(&locked, Some("x")).unwrap();
        assert_eq!(read.key, Identity::read(&key, &chain).unwrap().key, "{options}");
        assert_eq!(rejected(&locked, None), StoreError::KeyPasswordNeeded);
        assert_eq!(rejected(&locked, Some("y")), StoreError::WrongKeyPassword);
        assert_eq!(rejected(&locked.repeat(2), Some("x")), StoreError::SeveralKeys);
    }
    authority.openssl("pkcs8 -topk8 -in one.key -out locked.key -passout pass:x -scrypt");
    let locked = authority.read("locked.key");
    assert!(with_password(&locked, Some("x")).is_ok());
    authority.openssl("ec -aes128 -in one.key -out old.key -passout pass:x");
    assert_eq!(rejected(&authority.read("old.key"), Some("x")), StoreError::OldKeyEncryption);

    assert_eq!(rejected(b"\xFE\xED\xFE\xED\0\0", None), StoreError::Jks);
    assert_eq!(rejected(b"\xCE\xCE\xCE\xCE\0\0", None), StoreError::Jks);
    assert_eq!(rejected(b"0\x82\0\x01\0", None), StoreError::MalformedPkcs12);
    assert_eq!(rejected(&chain, None), StoreError::NoKey);
    assert_eq!(rejected(&key.repeat(2), None), StoreError::SeveralKeys);
    let passwords = StorePasswords { store: Some("changeit"), key: None };
    assert_eq!(server_of(Identity::open(TWO_KEYS, TWO_KEYS, passwords).unwrap()), Ok(()));
    assert_eq!(Identity::open(&key, &chain, passwords).unwrap_err(), StoreError::PasswordForPem);
    assert_eq!(CertificateStore::read(b"text"), Err(StoreError::NoCertificate));
}

/// A node would take a certificate with which others reject it, or reject one that only names more
/// hosts.
#[test]
fn renewed_certificates_keep_their_names() {
    let authority = Authority::new();
    let names = "DNS:a.example,IP:127.0.0.1,IP:::1";
    let old = identity(&authority, "/CN=a", names);
    let check = |new: &Identity, allowed| {
        check_renewal(&old, new, allowed).map_err(|error| error.to_string())
    };
    let none = AllowedChanges::default();
    assert_eq!(
        check(&identity(&authority, "/CN=a", &format!("DNS:b.example,{names}")), none),
        Ok(())
    );
    let other = identity(&authority, "/CN=b", names);
    assert!(check(&other, none).unwrap_err().contains("is for CN=b, the old one for CN=a"));
    assert_eq!(check(&other, AllowedChanges { subject: true, ..none }), Ok(()));
    let fewer = identity(&authority, "/CN=a", "DNS:a.example");
    assert!(check(&fewer, none).unwrap_err().contains("does not name 127.0.0.1, ::1;"));
    assert_eq!(check(&fewer, AllowedChanges { alternative_names: true, ..none }), Ok(()));
}

/// The owner of a certificate would have another name than in Kafka, and other permissions.
#[test]
fn unusual_subjects_are_written_as_java_writes_them() {
    let authority = Authority::new();
    let identity = identity(&authority, r"/emailAddress=a@b.c/CN=#x\+y/DC=org", "DNS:a");
    let text = subject(&identity.chain[0]).unwrap();
    assert_eq!(text, r"DC=org,CN=\#x\+y,1.2.840.113549.1.9.1=#16056140622e63");
}
