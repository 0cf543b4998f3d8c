//! A node with a registry, and schemas in the working directory of its commands.

use milena_harness::process::shell::Shell;
use milena_harness::registry_client::REGISTRY;

pub const ORDER: &str = r#"{
  "name": "Order", "type": "record", "doc": "Käse",
  "fields": [{"name": "item", "type": "string"}]
}
"#;
const MONEY: &str = "syntax = \"proto3\";\npackage shop;\nmessage Money { int64 cents = 1; }\n";
const BILL: &str = "syntax = \"proto3\";\npackage shop;\nimport \"z/money.proto\";\n\
                    message Bill { Money total = 1; }\nmessage Refund { string reason = 1; }\n";

pub fn start() -> Shell {
    let shell = Shell::start_with(&[REGISTRY, "http.allow.unauthenticated=true"]);
    let with_field = |field: &str| ORDER.replace("}]", &format!("}}, {field}]"));
    shell.write("order.avsc", ORDER);
    shell.write("next.avsc", with_field(r#"{"name": "count", "type": "int", "default": 1}"#));
    shell.write("breaking.avsc", with_field(r#"{"name": "price", "type": "int"}"#));
    shell.write("money.proto", MONEY);
    shell.write("bill.proto", BILL);
    shell.write("key.json", r#"{"type": "object", "required": ["id"]}"#);
    shell
}

/// Returns the option that names the node's listener.
pub fn url_option(shell: &Shell) -> String {
    format!("--schema-registry http://{}", shell.node.listeners["SCHEMAS"])
}
