//! Generates the page of all keys from their declarations.

use std::collections::BTreeMap;
use std::fmt::Write;

use milena_cluster::configs::{
    ConfigDeclaration, ConfigEffect, ConfigUpdateMode, of_brokers, of_client_metrics, of_groups,
    of_topics,
};

const HEAD: &str = "\
# Configuration

This page is generated from the declarations in the code; `UPDATE=1 cargo test -p milena-broker \
configuration_page` writes it anew.

A node needs no configuration. What it is told comes from four places; a later one wins:

1. the defaults below,
2. a file in Java's properties format: `milena serve --config server.properties`,
3. the environment: `KAFKA_LOG_DIRS` and `KAFKA_CFG_LOG_DIRS` mean `log.dirs` (`_` for `.`, `__` \
for `_`, `___` for `-`); `CLUSTER_ID` means `cluster.id`,
4. `--set key=value`, as often as needed; of one key the last counts.

Unknown keys, and keys that Kafka 4 removed, are named in a warning and ignored. A wrong value is \
an error that names key, value, source and legal values. `milena config explain [KEY]` prints \
what holds and where it comes from; passwords are never shown, neither there nor in logs.

Blanks and quotes around a value do not belong to it, and `TRUE` means `true`, wherever a value is \
set. A setting that promises a protection that Milena does not have stops the start, such as a \
policy that is a Java class, or a misspelt `ssl.` or `sasl.` key.

Secrets need not stand in the file. With `config.providers=file,env`, and for each name its class, \
`${file:/etc/milena/secrets.properties:password}` and `${env:PASSWORD}` are replaced at start by \
what they name, which is never shown:

```
config.providers=file,env
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
```

`DirectoryConfigProvider` reads a file for each value: `${directory:/run/secrets:password}`. The \
parameters `allowed.paths` and `allowlist.pattern` are Kafka's.

Data lies in `$XDG_DATA_HOME/milena`, else in `~/.local/share/milena`, so that the same broker is \
found again from wherever it is started; where there is no home, in `./milena-data`. `log.dirs` \
says otherwise.

`listener.name.<listener>.` before a key sets it for one listener. That works for keys of TLS and \
SASL, `max.connections` and `max.connection.creation.rate`. Others have no effect with it.
";

/// The page.
#[must_use]
pub fn markdown() -> String {
    let mut page = HEAD.to_owned();
    page.push_str("\n## Brokers and controllers\n\n");
    page.push_str("| key | type | default | legal values | at run time | meaning |\n");
    page.push_str("| --- | --- | --- | --- | --- | --- |\n");
    for declaration in acting(of_brokers()) {
        row(&mut page, declaration, declaration.changeable());
    }
    page.push_str("\n## Topics\n\n");
    page.push_str(
        "Set when a topic is created, or later: `milena topic alter TOPIC --set KEY=VALUE`. What a \
         topic does not set itself is what the key of brokers says.\n\n",
    );
    inheriting(&mut page, of_topics());
    page.push_str("\n## Groups\n\n");
    inheriting(&mut page, of_groups());
    page.push_str("\n## Metrics of clients\n\n");
    page.push_str(
        "What a subscription asks clients for: `milena client metrics set NAME KEY=VALUE` \
         ([monitoring](monitoring.md#clients)).\n\n",
    );
    inheriting(&mut page, of_client_metrics());
    page.push_str("\n## Refused\n\n");
    page.push_str("Every value but the default stops the start, until it works.\n\n");
    for declaration in of_brokers() {
        if let ConfigEffect::Refused(advice) = declaration.effect {
            // Writing to a String cannot fail.
            let _ = writeln!(page, "- {}: {advice}", code(declaration.name));
        }
    }
    page.push_str("\n## Plug-ins\n\n");
    page.push_str("Java classes cannot be loaded. These keys protect something, so any value but ");
    page.push_str("the default and those listed stops the start.\n\n");
    for declaration in of_brokers() {
        if matches!(declaration.effect, ConfigEffect::Refused(_)) {
            let values = declaration.default.iter().chain(declaration.built_in);
            let values: Vec<String> = values.map(|value| code(value)).collect();
            let values = if values.is_empty() { "none".to_owned() } else { values.join(", ") };
            let _ = writeln!(page, "- `{}`: {values}", declaration.name);
        }
    }
    page.push_str("\n## Without effect\n\n");
    page.push_str("These keys of Kafka are taken and do nothing here.\n\n");
    for (reason, names) in without_effect() {
        let _ = writeln!(page, "- {reason}: {}", names.join(", "));
    }
    page
}

fn acting(
    table: &'static [&'static ConfigDeclaration],
) -> impl Iterator<Item = &'static ConfigDeclaration> {
    let is_shown = |it: &&ConfigDeclaration| {
        it.scope != ConfigUpdateMode::Internal && it.effect == ConfigEffect::Acts
    };
    table.iter().copied().filter(is_shown)
}

/// Adds the keys of topics or groups, with the keys of brokers that they inherit from.
fn inheriting(page: &mut String, table: &'static [&'static ConfigDeclaration]) {
    page.push_str("| key | type | default | legal values | key of brokers | meaning |\n");
    page.push_str("| --- | --- | --- | --- | --- | --- |\n");
    for declaration in acting(table) {
        let synonym = declaration.broker_synonym;
        let synonym = synonym.map_or("–".to_owned(), |synonym| code(synonym.name));
        row(page, declaration, &synonym);
    }
}

/// The keys without effect, by reason. Such keys of groups are refused, and not among them.
fn without_effect() -> BTreeMap<&'static str, Vec<String>> {
    let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for declaration in [of_brokers(), of_topics()].into_iter().flatten() {
        if let ConfigEffect::None(reason) = declaration.effect
            && declaration.scope != ConfigUpdateMode::Internal
        {
            let names = by_reason.entry(reason).or_default();
            let name = code(declaration.name);
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }
    by_reason
}

fn row(page: &mut String, declaration: &ConfigDeclaration, detail: &str) {
    // Writing to a String cannot fail.
    let _ = writeln!(
        page,
        "| `{}` | {} | {} | {} | {detail} | {} |",
        declaration.name,
        declaration.kind.name(),
        declaration.default_value().map_or("–".to_owned(), |default| code(&default)),
        cell(&declaration.legal_values()),
        cell(declaration.doc),
    );
}

fn code(text: &str) -> String {
    if text.is_empty() { "empty".to_owned() } else { format!("`{}`", cell(text)) }
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;")
}
