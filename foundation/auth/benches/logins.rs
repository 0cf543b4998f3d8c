//! Benchmarks of authentication on one core: `cargo bench -p milena-auth`.

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_auth::rustls::client::Resumption;
use milena_auth::rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use milena_auth::sasl::scram::{
    ClientFirst, MIN_ITERATIONS, ScramClient, ScramCredential, ScramMechanism, ScramServer,
};
use milena_auth::tls::{
    CertificateStore, ClientAuth, ClientTls, Identity, ServerTls, TlsVersions, client_config,
    server_config,
};
use milena_auth::token::{KeySet, TokenRules};

#[path = "../tests/authority/mod.rs"]
mod authority;

/// How long each measurement runs.
const TIME: Duration = Duration::from_secs(1);
/// Handshakes take turns with so many certificates that none is found in a cache.
const IDENTITIES: usize = 12;

fn main() {
    for mechanism in ScramMechanism::ALL {
        scram(mechanism);
    }
    tokens();
    let authority = authority::Authority::new();
    let keys = [
        ("P-256", authority::P256),
        ("RSA-2048", "rsa:2048"),
        ("P-521", "ec -pkeyopt ec_paramgen_curve:P-521"),
    ];
    for (name, key) in keys {
        let issue = |_| {
            let (key, chain) = authority.issue(key, "/CN=a", "DNS:a.example");
            Identity::read(&key, &chain).expect("a key and its certificate")
        };
        let identities: Vec<Identity> = (0..IDENTITIES).map(issue).collect();
        let trusted = CertificateStore::read(&authority.read("ca.pem")).expect("a certificate");
        for client_auth in [ClientAuth::None, ClientAuth::Required] {
            handshakes(name, &identities, &trusted, client_auth);
        }
    }
}

/// Repeatedly calls `run`, which returns the duration of each of its parts, and prints the medians.
/// Other processes affect a median less than a mean.
fn measure<const PARTS: usize>(names: [String; PARTS], mut run: impl FnMut() -> [Duration; PARTS]) {
    let started = Instant::now();
    let mut samples = Vec::new();
    while started.elapsed() < TIME {
        samples.push(run());
    }
    for (part, name) in names.iter().enumerate() {
        samples.sort_by_key(|sample| sample[part]);
        let median = samples[samples.len() / 2][part];
        println!("{name:<35} {:>9.1} µs", median.as_secs_f64() * 1e6);
    }
}

fn scram(mechanism: ScramMechanism) {
    let salted = mechanism.salted_password("pencil", b"salt", MIN_ITERATIONS);
    let credential =
        ScramCredential::of_salted_password(mechanism, &salted, b"salt", MIN_ITERATIONS);
    let begin = || ScramClient::begin(mechanism, "alice", "pencil", "client");
    let challenge = |first: &[u8]| {
        let first = ClientFirst::read(first).expect("the message is valid");
        ScramServer::challenge(mechanism, &first, credential.clone(), "server")
    };
    let (mut client, first) = begin();
    let proof = client.prove(&challenge(&first).1).expect("the challenge is valid");
    measure([format!("{}, server", mechanism.name())], || {
        let started = Instant::now();
        let (server, _) = challenge(&first);
        black_box(server.finish(&proof).expect("the proof is right"));
        [started.elapsed()]
    });
    measure([format!("{}, client", mechanism.name())], || {
        let (mut client, first) = begin();
        let challenge = challenge(&first).1;
        let started = Instant::now();
        black_box(client.prove(&challenge).expect("the challenge is valid"));
        [started.elapsed()]
    });
}

fn tokens() {
    let mut lines = include_str!("../tests/fixtures/jose4j-tokens.txt").lines();
    let keys = KeySet::read(lines.next().unwrap_or_default().as_bytes()).expect("a key set");
    let rules = TokenRules::new("https://id.example".into(), vec!["kafka".into()]);
    for line in lines {
        let fields: Vec<&str> = line.split(' ').collect();
        if ["RS256 rsa", "ES256 p256"].contains(&&*fields[..2].join(" ")) {
            measure([format!("OAUTHBEARER, {}, server", fields[0])], || {
                let started = Instant::now();
                black_box(rules.check(fields[2], &keys, 1_500_000).expect("the token is valid"));
                [started.elapsed()]
            });
        }
    }
}

/// Measures full handshakes.
fn handshakes(name: &str, identities: &[Identity], trusted: &CertificateStore, auth: ClientAuth) {
    for versions in
        [TlsVersions { tls12: false, tls13: true }, TlsVersions { tls12: true, tls13: false }]
    {
        let ends = identities.chunks(2).map(|pair| {
            let authorities = Some(trusted.clone());
            let server = server_config(&ServerTls {
                identity: pair[0].clone(),
                client_auth: auth,
                authorities: authorities.clone(),
                versions,
            });
            let identity = Some(pair[1].clone());
            let client = ClientTls { authorities, identity, versions, ..ClientTls::default() };
            let mut client = Arc::unwrap_or_clone(client_config(&client).expect("a valid client"));
            client.resumption = Resumption::disabled();
            (server.expect("a valid server"), Arc::new(client))
        });
        let ends: Vec<_> = ends.collect();
        let mut turns = ends.iter().cycle();
        let protocol = if auth == ClientAuth::None { "TLS" } else { "mTLS" };
        let version = if versions.tls13 { "1.3" } else { "1.2" };
        let name_of = |end| format!("{protocol} {version}, {name}, {end}");
        measure(["server", "client"].map(name_of), || {
            let (server, client) = turns.next().expect("a cycle has no end");
            handshake(server, client)
        });
    }
}

/// Measures the time that the server and the client spend on one handshake.
fn handshake(server: &Arc<ServerConfig>, client: &Arc<ClientConfig>) -> [Duration; 2] {
    let name = "a.example".try_into().expect("a host name");
    let mut client = ClientConnection::new(client.clone(), name).expect("a connection");
    let mut server = ServerConnection::new(server.clone()).expect("a connection");
    let [mut of_server, mut of_client] = [Duration::ZERO; 2];
    let mut bytes = Vec::new();
    while client.is_handshaking() || server.is_handshaking() {
        let started = Instant::now();
        while client.wants_write() {
            client.write_tls(&mut bytes).expect("memory takes all");
        }
        of_client += started.elapsed();
        let started = Instant::now();
        server.read_tls(&mut bytes.as_slice()).expect("memory gives all");
        server.process_new_packets().expect("the client is accepted");
        bytes.clear();
        while server.wants_write() {
            server.write_tls(&mut bytes).expect("memory takes all");
        }
        of_server += started.elapsed();
        let started = Instant::now();
        client.read_tls(&mut bytes.as_slice()).expect("memory gives all");
        client.process_new_packets().expect("the server is accepted");
        bytes.clear();
        of_client += started.elapsed();
    }
    [of_server, of_client]
}
