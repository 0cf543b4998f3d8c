//! One test for each row of the matrix. Each opens every way in on both nodes, ends the access of
//! `alice`, and waits until all her sessions have lost it. `--nocapture` shows the delays.

use std::thread;

use milena_harness::group_client::join_share_group;
use milena_harness::process::Process;
use milena_harness::process::broker::{
    batch, fetch, fetch_request, now_ms, produce, until, until_some,
};
use milena_harness::process::cluster::topic;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::ids::NodeId;

use super::cluster::{Issuers, TestCluster};
use super::issuers::tomorrow;
use super::ways::{UntilEnded, Way, is_allowed};
use super::wire::{Kafka, Login};

const ACLS: &str = "all --topic app --group app --prefixed";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Credential {
    Password,
    DelegationToken,
    BearerToken,
    Certificate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    UserRemoved,
    PasswordChanged,
    /// `milena token expire`.
    TokenExpired,
    /// The credential reaches its expiry.
    Expiry,
    KeyWithdrawn,
    KeySetEmptied,
    ListedInCrl,
    CaUntrusted,
    AclDeleted,
    DenyAclAdded,
}

macro_rules! matrix {
    ($($name:ident: $credential:ident, $ending:ident;)*) => {$(
        #[test]
        fn $name() {
            assert_access_ends(Credential::$credential, Ending::$ending);
        }
    )*};
}

matrix! {
    password_sessions_end_when_the_user_is_removed: Password, UserRemoved;
    password_sessions_end_when_the_password_changes: Password, PasswordChanged;
    delegation_token_sessions_end_when_the_owner_is_removed: DelegationToken, UserRemoved;
    delegation_token_sessions_end_when_the_password_changes: DelegationToken, PasswordChanged;
    delegation_token_sessions_end_when_an_administrator_expires_it: DelegationToken, TokenExpired;
    delegation_token_sessions_end_at_its_expiry: DelegationToken, Expiry;
    bearer_token_sessions_end_at_its_expiry: BearerToken, Expiry;
    bearer_token_sessions_end_when_the_signing_key_is_withdrawn: BearerToken, KeyWithdrawn;
    bearer_token_sessions_end_when_the_key_set_becomes_empty: BearerToken, KeySetEmptied;
    certificate_sessions_end_when_a_crl_lists_it: Certificate, ListedInCrl;
    certificate_sessions_end_when_its_ca_leaves_the_truststore: Certificate, CaUntrusted;
    certificate_sessions_end_at_its_expiry: Certificate, Expiry;
    access_ends_when_the_acl_is_deleted: Password, AclDeleted;
    access_ends_when_a_deny_acl_is_added: Certificate, DenyAclAdded;
}

/// Whether a cell exists; docs/secure/authentication.md has the reasons.
fn exists(credential: Credential, ending: Ending, way: Way) -> bool {
    let keeps_connection = matches!(ending, Ending::AclDeleted | Ending::DenyAclAdded)
        || (credential, ending) == (Credential::BearerToken, Ending::Expiry);
    match way {
        Way::IdleConnection => !keeps_connection,
        _ => !(way.is_http() && credential == Credential::DelegationToken),
    }
}

fn assert_access_ends(credential: Credential, ending: Ending) {
    let row = Row::prepare(credential, ending);
    let cluster = &row.cluster;
    let bob = match ending {
        Ending::KeySetEmptied => cluster.add_user("bob"),
        _ => row.issue("bob", &cluster.bob, tomorrow()),
    };
    let bystanders: Vec<Kafka> =
        cluster.nodes.iter().map(|node| Kafka::open(node, &bob).unwrap()).collect();
    let (alice, sessions, expires_at_ms) = row.open_sessions();

    let watch = |(way, node, until_ended): Cell| {
        let name = format!("{way:?} on node {node}");
        let thread = thread::Builder::new().name(name.clone()).spawn(move || {
            until_ended();
            now_ms()
        });
        (way, name, thread.unwrap())
    };
    let mut watchers: Vec<_> = sessions.into_iter().map(watch).collect();
    let began_at_ms = expires_at_ms.unwrap_or_else(|| row.end_access(&alice));
    let returned_at_ms = now_ms().max(began_at_ms);
    // A fetch that has lost its ACL waits on until there are records, and must not get them.
    let waits_for_records = |way| matches!(way, Way::WaitingFetch | Way::WaitingShareFetch);
    watchers.sort_by_key(|(way, ..)| waits_for_records(*way));
    let mut has_produced = !matches!(ending, Ending::AclDeleted | Ending::DenyAclAdded);
    for (way, name, watcher) in watchers {
        if waits_for_records(way) && !std::mem::replace(&mut has_produced, true) {
            row.produce_records();
        }
        let ended_at_ms = watcher.join().expect(&name);
        let (delay_ms, after_ms) = (ended_at_ms - began_at_ms, ended_at_ms - returned_at_ms);
        println!(
            "revocation delay: {delay_ms:>5} ms ({after_ms:>5} ms after the command returned)  \
             {credential:?}, {ending:?}, {name}"
        );
        assert!(delay_ms >= 0, "{name} ended before its access did");
    }

    for (node, mut bystander) in cluster.nodes.iter().zip(bystanders) {
        let response = bystander.call(&fetch_request("app", 0, 0), 12);
        assert!(response.is_some_and(|it| is_allowed(&it)), "another user has lost access");
        // A certificate is valid throughout the second of its expiry.
        until("new sessions have no access", || Way::FetchSession.open(node, &alice).is_none());
    }
}

/// An open session: its way in, and the number of its node.
type Cell = (Way, i32, UntilEnded);

struct Row {
    credential: Credential,
    ending: Ending,
    cluster: TestCluster,
    coordinator: NodeId,
}

impl Row {
    /// Starts a cluster with the topics, groups and ACLs that the ways in need.
    fn prepare(credential: Credential, ending: Ending) -> Self {
        let cluster = TestCluster::start_with_crl(ending == Ending::ListedInCrl);
        cluster.run("topic create app app-in queue --partitions 1 --replicas 2");
        cluster.run("acl add * read --topic queue");
        cluster.run(&format!("acl add bob {ACLS}"));
        cluster.run(&format!("acl add alice {ACLS}"));
        cluster.until_every_node_lists("acl list", "alice");
        let mut connection = cluster.nodes[0].connect();
        let request = FindCoordinatorRequest { key: "app-share".into(), ..Default::default() };
        let coordinator = until_some("the groups have a coordinator", || {
            let response = connection.ask(&request, 3);
            response.error_code.is_none().then_some(response.node_id)
        });
        for node in &cluster.nodes {
            let (mut connection, request) = (node.connect(), fetch_request("app", 0, 0));
            until("the node serves the topic", || {
                fetch(&mut connection, &request).error_code.is_none()
            });
        }
        let row = Self { credential, ending, cluster, coordinator };
        join_share_group(&mut row.node(coordinator).connect(), "app-share", "queue");
        row
    }

    fn node(&self, id: NodeId) -> &Process {
        &self.cluster.nodes[usize::try_from(id.0 - 1).unwrap()]
    }

    fn leader_of(&self, name: &str) -> NodeId {
        topic(&mut self.cluster.nodes[0].connect(), name).partitions[0].leader_id
    }

    fn issue(&self, user: &str, issuers: &Issuers, expires_at_s: i64) -> Login {
        match self.credential {
            Credential::Password => self.cluster.add_user(user),
            Credential::DelegationToken => self.cluster.create_token(&self.cluster.add_user(user)),
            Credential::BearerToken => {
                Login::BearerToken(issuers.signing_key.issue(user, expires_at_s))
            }
            Credential::Certificate => Login::Certificate(issuers.ca.issue(user, expires_at_s)),
        }
    }

    /// Opens the sessions of alice. Also returns the expiry of a credential that ends by itself.
    fn open_sessions(&self) -> (Login, Vec<Cell>, Option<i64>) {
        if self.ending != Ending::Expiry || self.credential == Credential::DelegationToken {
            let alice = self.issue("alice", &self.cluster.alice, tomorrow());
            let sessions = self.open_all(&alice).unwrap();
            return (alice, sessions, None);
        }
        // A slow machine needs a longer lifetime to open all sessions.
        let mut attempts = [3, 6, 12, 24, 48].into_iter().filter_map(|lifetime_s| {
            let expires_at_s = now_ms() / 1000 + lifetime_s;
            let alice = self.issue("alice", &self.cluster.alice, expires_at_s);
            let sessions = self.open_all(&alice).inspect_err(|cell| println!("{cell}")).ok()?;
            Some((alice, sessions, Some(expires_at_s * 1000)))
        });
        attempts.next().expect("the sessions open before the expiry")
    }

    fn open_all(&self, login: &Login) -> Result<Vec<Cell>, String> {
        let leader = self.leader_of("queue");
        let ways = Way::ALL.into_iter().filter(|way| exists(self.credential, self.ending, *way));
        let cells = ways.flat_map(|way| match way {
            Way::WaitingShareFetch => vec![(way, leader)],
            Way::WaitingJoin => vec![(way, self.coordinator)],
            _ => vec![(way, NodeId(1)), (way, NodeId(2))],
        });
        let open = &|way: Way, id: NodeId| match way.open(self.node(id), login) {
            Some(session) => Ok((way, id.0, session)),
            None => Err(format!("{way:?} has no access on node {}", id.0)),
        };
        thread::scope(|scope| {
            let opening: Vec<_> =
                cells.map(|(way, id)| scope.spawn(move || open(way, id))).collect();
            opening.into_iter().map(|thread| thread.join().unwrap()).collect()
        })
    }

    /// Ends the access of alice. Returns when that began, in milliseconds since 1970.
    fn end_access(&self, alice: &Login) -> i64 {
        let (cluster, bob) = (&self.cluster, &self.cluster.bob);
        let token = if let Login::DelegationToken { id, .. } = alice { id.as_str() } else { "" };
        let admin = (!token.is_empty()).then(|| cluster.add_user("admin"));
        let run_as_admin = |line: String| drop(cluster.run_as(admin.as_ref().unwrap(), &line));
        let crl =
            (self.ending == Ending::ListedInCrl).then(|| cluster.alice.ca.revocation_list(true));
        let began_at_ms = now_ms();
        match self.ending {
            Ending::UserRemoved => drop(cluster.run("user remove alice")),
            Ending::PasswordChanged => drop(cluster.run("user password alice --generate")),
            Ending::TokenExpired => run_as_admin(format!("token expire {token}")),
            Ending::Expiry => {
                run_as_admin(format!("token expire {token} --in 1s"));
                return began_at_ms + 1000;
            }
            Ending::KeyWithdrawn => cluster.publish_keys(&[&bob.signing_key]),
            Ending::KeySetEmptied => cluster.publish_keys(&[]),
            Ending::ListedInCrl => cluster.write("crl.pem", &crl.unwrap()),
            Ending::CaUntrusted => cluster.trust(&[&bob.ca]),
            Ending::AclDeleted => drop(cluster.run("acl remove alice")),
            Ending::DenyAclAdded => drop(cluster.run(&format!("acl add alice {ACLS} --deny"))),
        }
        began_at_ms
    }

    fn produce_records(&self) {
        for name in ["app", "queue"] {
            until("the leader takes a record", || {
                let mut leader = self.node(self.leader_of(name)).connect();
                produce(&mut leader, name, batch(&[now_ms()]), -1).error_code.is_none()
            });
        }
    }
}
