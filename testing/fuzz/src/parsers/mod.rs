//! The targets for schemas, stored data, settings and everything that users type.

mod auth;
mod batches;
mod bucket;
mod cli;
mod client;
mod coordination;
mod metadata;
mod node;
mod node_files;
mod registry;
mod schemas;
mod settings;
mod storage;

use crate::parser::Parser;

/// All of them.
pub static PARSERS: &[Parser] = &[
    Parser::text("avro-schema", 100, schemas::avro_schemas),
    Parser::text("protobuf-schema", 30, schemas::protobuf_schemas),
    Parser::binary("protobuf-descriptor", 30, schemas::protobuf_descriptors),
    Parser::text("json-schema", 50, schemas::json_schemas).with_large_memory(),
    Parser::binary("avro-data", 200, schemas::avro_data),
    Parser::binary("protobuf-data", 200, schemas::protobuf_data),
    Parser::text("avro-json", 200, schemas::avro_json),
    Parser::text("protobuf-json", 200, schemas::protobuf_json),
    Parser::text("json-data", 200, schemas::json_data),
    Parser::text("filters", 500, schemas::filters),
    Parser::text("registry-requests", 100, registry::requests),
    Parser::text("registry-records", 100, registry::records),
    Parser::binary("log-files", 10, storage::log_files).with_large_memory(),
    Parser::text("state-files", 10, storage::state_files).with_large_memory(),
    Parser::binary("write-buffer", 5, storage::write_buffer).with_large_memory(),
    Parser::binary("sync-journal", 5, storage::sync_journal).with_large_memory(),
    Parser::binary("undelivered", 5, storage::undelivered).with_large_memory(),
    Parser::text("file-names", 3, storage::file_names).with_large_memory(),
    Parser::binary("index-files", 200, storage::index_files),
    Parser::text("node-files", 50, node_files::files),
    Parser::binary("batch-readers", 100, batches::readers).with_large_memory(),
    Parser::binary("bucket-objects", 50, bucket::objects),
    Parser::text("bucket-names", 20, bucket::names),
    Parser::binary("restore-plan", 200, bucket::restore_plan),
    Parser::binary("metadata-snapshot", 100, metadata::snapshot),
    Parser::text("metadata-entries", 100, metadata::entries).with_large_memory(),
    Parser::binary("coordinator-records", 500, metadata::coordinator_records),
    Parser::binary("zookeeper-log", 200, coordination::log),
    Parser::binary("zookeeper-relay", 300, coordination::relay),
    Parser::text("broker-config", 20, settings::broker_config).with_large_memory(),
    Parser::text("setting-values", 500, settings::values).with_large_memory(),
    Parser::text("small-texts", 1000, settings::small_texts),
    Parser::text("name-patterns", 50, settings::name_patterns).with_large_memory(),
    Parser::text("principal-rules", 30, auth::principal_rules).with_large_memory(),
    Parser::text("credentials", 500, auth::credentials),
    Parser::text("scram-challenge", 3, auth::scram_challenge),
    Parser::binary("signing-request", 20, auth::signing_request),
    Parser::text("client-settings", 30, client::settings),
    Parser::text("dead-letters", 200, client::dead_letters),
    Parser::binary("collector-responses", 200, client::collector_responses),
    Parser::text("cli-arguments", 500, cli::arguments),
    Parser::text("cli-records", 200, cli::records),
    Parser::text("cli-lines", 200, cli::lines),
    Parser::text("cli-manifest", 100, cli::manifest),
    Parser::binary("log-dump", 30, cli::log_dump).with_large_memory(),
    Parser::text("http-requests", 30, node::http_requests),
    Parser::binary("connection", 10, node::connection),
];
