//! Keys of listeners, connections and requests.

use std::time::Duration;

use super::super::declaration::{boolean, int, list, long, string};
use super::super::key::keys;
use super::super::reasons::{PURGATORY, THREADS, UNUSED};
use super::super::values::HostLimit;

keys! { CONNECTIONS_KEYS =>
    /// The addresses that clients and other nodes are told; a listener without one here is told as
    /// it was reached.
    ADVERTISED_LISTENERS: Vec<String> = list("advertised.listeners");
    /// Closes connections that are idle for this long; a negative number keeps them open.
    CONNECTIONS_MAX_IDLE_MS: i64 = long("connections.max.idle.ms").default("600000");
    /// How often waiting requests are cleaned up.
    DELETE_RECORDS_PURGATORY_PURGE_INTERVAL_REQUESTS: i32 =
        int("delete.records.purgatory.purge.interval.requests").default("1")
        .without_effect(PURGATORY);
    /// The most record bytes in one answer to a fetch.
    FETCH_MAX_BYTES: i32 = int("fetch.max.bytes").default("57671680").at_least(1_024);
    /// How often waiting requests are cleaned up.
    FETCH_PURGATORY_PURGE_INTERVAL_REQUESTS: i32 = int("fetch.purgatory.purge.interval.requests")
        .default("1000").without_effect(PURGATORY);
    /// Lets clients on other machines use HTTP without a log-in, and without TLS.
    HTTP_ALLOW_UNAUTHENTICATED: bool = boolean("http.allow.unauthenticated").default("false")
        .unlisted();
    /// Whether clients of HTTP have to log in. Without a value they have to if there is an
    /// authorizer or the address is not a loopback address.
    HTTP_AUTHENTICATION: Option<String> = string("http.authentication")
        .one_of(&["required", "optional"]).unlisted();
    /// Where HTTP is served: administration, metrics and health, as http:// or https://host:port;
    /// empty switches it off.
    HTTP_LISTENERS: Vec<String> = list("http.listeners").default("http://127.0.0.1:9644")
        .unlisted();
    /// The listener over which brokers talk to each other.
    INTER_BROKER_LISTENER_NAME: Option<String> = string("inter.broker.listener.name");
    /// The security protocol of each listener, as NAME:PROTOCOL.
    LISTENER_SECURITY_PROTOCOL_MAP: String = string("listener.security.protocol.map")
        .default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT");
    /// The addresses on which this node listens, as NAME://host:port.
    LISTENERS: Vec<String> = list("listeners").default("PLAINTEXT://127.0.0.1:9092");
    /// The most new connections in a second, on average over ten seconds.
    MAX_CONNECTION_CREATION_RATE: usize = int("max.connection.creation.rate").default("2147483647")
        .at_least(0).at_run_time().per_listener();
    /// The most connections at a time. At the limit, silent ones are closed for new clients.
    MAX_CONNECTIONS: usize = int("max.connections").default("2147483647").at_least(0).at_run_time()
        .per_listener();
    /// The most connections from one address at a time.
    MAX_CONNECTIONS_PER_IP: usize = int("max.connections.per.ip").default("2147483647").at_least(0)
        .at_run_time();
    /// Other limits than max.connections.per.ip for some names or addresses, as host:number.
    MAX_CONNECTIONS_PER_IP_OVERRIDES: Vec<HostLimit> = string("max.connections.per.ip.overrides")
        .default("").host_limits().at_run_time();
    /// The most fetch sessions that the broker remembers.
    MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS: usize =
        int("max.incremental.fetch.session.cache.slots").default("1000").at_least(0);
    /// The most partitions in one answer to DescribeTopicPartitions.
    MAX_REQUEST_PARTITION_SIZE_LIMIT: i32 = int("max.request.partition.size.limit").default("2000")
        .at_least(1);
    /// Threads that handle requests.
    NUM_IO_THREADS: i32 = int("num.io.threads").default("8").at_least(1).at_run_time()
        .without_effect(THREADS);
    /// Threads for the sockets of each listener.
    NUM_NETWORK_THREADS: i32 = int("num.network.threads").default("3").at_least(1).at_run_time()
        .without_effect(THREADS);
    /// How often waiting requests are cleaned up.
    PRODUCER_PURGATORY_PURGE_INTERVAL_REQUESTS: i32 =
        int("producer.purgatory.purge.interval.requests").default("1000").without_effect(PURGATORY);
    /// Memory for requests that are under way; -1 leaves the limit to Milena.
    QUEUED_MAX_REQUEST_BYTES: i64 = long("queued.max.request.bytes").default("-1");
    /// Memory for large responses that clients have not read yet, over Kafka's protocol and HTTP.
    /// Above it, the connections that have waited longest are closed.
    MILENA_QUEUED_MAX_RESPONSE_BYTES: usize = int("milena.queued.max.response.bytes")
        .default("536870912").at_least(1).unlisted();
    /// Requests that may wait until no more are read.
    QUEUED_MAX_REQUESTS: i32 = int("queued.max.requests").default("500").at_least(1)
        .without_effect(UNUSED);
    /// How long a request between nodes may take.
    REQUEST_TIMEOUT_MS: Duration = int("request.timeout.ms").default("30000");
    /// The security protocol between brokers, where inter.broker.listener.name is not set.
    SECURITY_INTER_BROKER_PROTOCOL: String = string("security.inter.broker.protocol")
        .default("PLAINTEXT").one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]);
    /// The longest that connecting to another node may take, after repeated failures.
    SOCKET_CONNECTION_SETUP_TIMEOUT_MAX_MS: Duration =
        long("socket.connection.setup.timeout.max.ms").default("30000");
    /// How long connecting to another node may take at first.
    SOCKET_CONNECTION_SETUP_TIMEOUT_MS: Duration = long("socket.connection.setup.timeout.ms")
        .default("10000");
    /// Connections that may wait to be accepted.
    SOCKET_LISTEN_BACKLOG_SIZE: i32 = int("socket.listen.backlog.size").default("50").at_least(1);
    /// The receive buffer of clients' sockets. Where it is -1 or not set, the system sizes buffers
    /// by what a connection carries.
    SOCKET_RECEIVE_BUFFER_BYTES: i32 = int("socket.receive.buffer.bytes").default("102400");
    /// The largest request.
    SOCKET_REQUEST_MAX_BYTES: usize = int("socket.request.max.bytes").default("104857600")
        .at_least(1);
    /// The send buffer of clients' sockets. Where it is -1 or not set, the system sizes buffers by
    /// what a connection carries.
    SOCKET_SEND_BUFFER_BYTES: i32 = int("socket.send.buffer.bytes").default("102400");
}
