//! The built-in registry beside other registries and their tools.

use milena_harness::command::assert_contains;
use milena_harness::group_client::{NO_DELAY, find};
use milena_harness::registry_client::{REGISTRY, call, register};
use milena_harness::rest_client::Rest;
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_protocol::error_code::ErrorCode;

#[test]
fn a_registry_with_its_own_group_id_is_noticed() {
    let rest = Rest::start_with(&[REGISTRY, NO_DELAY]);
    assert_eq!(register(&rest.process, "a", 1), 1);
    let mut other = rest.process.connect();
    find(&mut other, "schemas-prod", 0);
    let join = JoinGroupRequest {
        group_id: "schemas-prod".into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        group_instance_id: Some("other".into()),
        protocol_type: "sr".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "v0".into(), ..Default::default() }],
        ..Default::default()
    };
    assert_eq!(other.ask(&join, 9).error_code, ErrorCode::NONE);
    assert_contains(&register(&rest.process, "a", 2).to_string(), &["42205", "group schemas-prod"]);
}

#[test]
fn the_list_of_schemas_is_complete() {
    let rest = Rest::start_with(&[REGISTRY]);
    for index in 0..1001 {
        register(&rest.process, &format!("s{index}"), 1);
    }
    assert_eq!(call(&rest.process, "GET /schemas").as_array().map(Vec::len), Some(1001));
}
