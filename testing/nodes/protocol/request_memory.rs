//! How connections share the memory for requests.

use milena_harness::process::broker::{Broker, batch, large, produce_request, until};
use milena_harness::process::encode_request;
use milena_harness::rest_client::metric;
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;

fn start() -> Broker {
    let mut broker = Broker::start(&[
        HTTP,
        "queued.max.request.bytes=4000000",
        "socket.request.max.bytes=2000000",
    ]);
    assert_eq!(broker.create("t", &[]), ErrorCode::NONE);
    broker
}

fn held_bytes(broker: &Broker) -> f64 {
    metric(&broker.process, "milena_request_bytes_held")
}

#[test]
fn a_busy_connection_does_not_keep_its_largest_buffer() {
    let mut broker = start();
    broker.produce("t", large(900_000));
    for _ in 0..20 {
        broker.produce("t", batch(&[1]));
    }
    assert!(held_bytes(&broker) < 500_000.0);
}

/// The first parts alone would fill the budget, so that no request could be completed.
#[test]
fn requests_that_exceed_the_budget_together_are_all_served() {
    let broker = start();
    let frame = encode_request(&produce_request("unknown", large(900_000), 1), 12, 1);
    let (first, rest) = frame.split_at(20_000);
    let mut connections: Vec<_> = (0..130).map(|_| broker.process.connect()).collect();
    for connection in &mut connections {
        connection.send_raw(first);
    }
    until("the memory is scarce", || held_bytes(&broker) > 2_000_000.0);
    assert!(broker.process.connect().is_served(), "a small request waits for large ones");
    std::thread::scope(|scope| {
        for connection in &mut connections {
            scope.spawn(move || {
                connection.send_raw(rest);
                assert!(connection.frame().is_some());
            });
        }
    });
    assert!(metric(&broker.process, "milena_request_memory_waits_total") > 0.0);
}
