//! JSON files that are sent as the body of a request.

use milena_harness::rest_client::Rest;

#[test]
fn a_json_body_may_have_a_byte_order_mark() {
    let rest = Rest::start();
    let response = rest.call("POST", &rest.at("/topics"), "\u{feff}{\"topic_name\": \"a\"}\r\n");
    assert_eq!(response.status, 201, "{response:?}");
}
