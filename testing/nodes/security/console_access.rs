//! The console's pages for ACLs, users and quotas.

use std::process::Command;

use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::rest_client::{Reply, Rest};
use milena_harness::settings::AUTHORIZER;

use super::login::basic_auth;

const SETTINGS: [&str; 4] = [
    AUTHORIZER,
    "super.users=User:ANONYMOUS;User:admin",
    "http.authentication=required",
    "listener.name.http.plain.sasl.jaas.config=\
     org.apache.kafka.common.security.plain.PlainLoginModule required \
     user_admin=\"secret\" user_alice=\"secret\";",
];
const WRITE_ACL: &str = "resource_type=TOPIC&resource_name=orders&pattern_type=LITERAL&\
                         principal=User%3Aalice&host=*&operation=WRITE&permission=ALLOW";
const PRODUCER: &str = "preset=producer&principal=alice&topic=orders";
const NEW_USER: &str = "name=bob&password=canary&repeated=canary";
const QUOTA: &str = "user=bob&limit=producer_byte_rate&value=1000000";

fn start_as(user: &str) -> Rest {
    let mut rest = Rest::launch(Command::new(milena()), &SETTINGS);
    rest.login = basic_auth(user, "secret");
    rest
}

/// Submits a form as a browser does from a page of `site`.
fn submit_from(rest: &Rest, site: &str, path: &str, fields: &str) -> Reply {
    rest.submit_from(site, &format!("/console/access{path}"), fields)
}

#[track_caller]
fn submit(rest: &Rest, path: &str, fields: &str, status: u16) -> String {
    let response = submit_from(rest, "same-origin", path, fields);
    assert_eq!(response.status, status, "{path}: {response:?}");
    response.body
}

fn await_text(rest: &Rest, path: &str, text: &str) {
    let path = format!("/console/access{path}");
    until(&format!("{path} shows {text}"), || rest.call("GET", &path, "").body.contains(text));
}

#[test]
fn acls_are_created_explained_and_removed() {
    let rest = start_as("admin");
    let explain = "/explain?user=alice&kind=TOPIC&name=orders";
    let remedy = "milena acl add --topic=orders User:alice WRITE";
    await_text(&rest, explain, remedy);
    let rejected = submit(&rest, "/acls", &format!("{PRODUCER}&host=laptop"), 400);
    assert!(rejected.contains("host names never match"), "{rejected}");
    assert!(rejected.contains("value=\"orders\""), "{rejected}");

    submit(&rest, "/acls", PRODUCER, 303);
    await_text(&rest, "", "3 results");
    assert!(!rest.call("GET", &format!("/console/access{explain}"), "").body.contains(remedy));
    submit(&rest, "/acls/remove", WRITE_ACL, 303);
    await_text(&rest, "", "2 results");
    await_text(&rest, explain, remedy);
}

#[test]
fn users_and_quotas_are_managed_without_revealing_a_password() {
    let rest = start_as("admin");
    let rejected = submit(&rest, "/users", "name=bob&password=canary1&repeated=canary2", 400);
    assert!(rejected.contains("value=\"bob\"") && !rejected.contains("canary"), "{rejected}");
    submit(&rest, "/users", NEW_USER, 303);
    await_text(&rest, "/users", "Remove user bob");
    submit(&rest, "/users/remove", "name=bob", 303);
    await_text(&rest, "/users", "No SCRAM users");

    submit(&rest, "/quotas", QUOTA, 303);
    await_text(&rest, "/quotas", "Remove producer_byte_rate of user bob");
    submit(&rest, "/quotas/remove", QUOTA, 303);
    await_text(&rest, "/quotas", "No quotas");
}

#[test]
fn changes_need_permission_and_the_consoles_own_page() {
    let (alice, admin) = (start_as("alice"), start_as("admin"));
    for (path, fields) in [
        ("/acls", PRODUCER),
        ("/acls/add", WRITE_ACL),
        ("/acls/remove", WRITE_ACL),
        ("/users", NEW_USER),
        ("/users/password", NEW_USER),
        ("/users/remove", "name=bob"),
        ("/quotas", QUOTA),
        ("/quotas/remove", QUOTA),
    ] {
        submit(&alice, path, fields, 403);
        assert_eq!(submit_from(&admin, "cross-site", path, fields).status, 403, "{path}");
    }
    for path in ["", "/users", "/quotas", "/explain?user=bob&name=orders"] {
        assert_eq!(alice.call("GET", &format!("/console/access{path}"), "").status, 403, "{path}");
    }
}
