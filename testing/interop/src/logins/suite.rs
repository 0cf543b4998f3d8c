//! Runs the clients and compares their output with the expected results.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::server::SecureServer;
use super::table::{CLIENTS, LOGINS, Login};
use crate::java;

/// How long a client may take for all cases.
const LIMIT: Duration = Duration::from_secs(120);

/// Runs the suite.
///
/// # Errors
/// When a client cannot authenticate, is not rejected when it should be, or does not report why.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let programs = java::programs(place, "java")?;
    let python = packages::python(place)?;
    let go = packages::go_program(place, "logins")?;
    let node = packages::node(place, "node")?;
    let scratch = place.scratch("secure")?;
    let files = scratch.path();
    ExternalProgram::new(&python, LIMIT)
        .arg(place.sources("python").join("credentials.py"))
        .current_dir(files)
        .run_for_stdout()?;
    let server = SecureServer::start(place, files)?;
    server.prepare(place)?;
    let properties = server.write_logins()?;

    let clients = [
        programs
            .program("Logins", LIMIT)
            .args(LOGINS.map(|login| format!("{}.properties", login.name)))
            .env("JAVA_TOOL_OPTIONS", server.java_option()),
        ExternalProgram::new(python, LIMIT)
            .arg(place.sources("python").join("logins.py"))
            .arg("logins"),
        ExternalProgram::new("node", LIMIT).arg(node.join("logins.js")).arg("logins"),
        ExternalProgram::new(go, LIMIT).arg("logins"),
    ];
    let said: String = thread::scope(|scope| {
        let run = |client: ExternalProgram| client.current_dir(files).run_for_stdout();
        let running = clients.map(|client| scope.spawn(move || run(client)));
        let ended = running.into_iter().map(|client| {
            client.join().map_err(|_| TaskError::new("a client's thread ended early"))?
        });
        ended.collect::<TaskResult<String>>()
    })?;
    check_outcomes(&said, checks)?;
    server.check_tools(&programs, checks)?;
    check_documentation(place, &properties, checks)
}

/// Compares what the clients printed with [`LOGINS`].
fn check_outcomes(said: &str, checks: &mut CheckReporter) -> TaskResult {
    let outcomes: HashMap<_, _> = said
        .lines()
        .filter_map(|line| {
            let mut parts = line.splitn(3, '\t');
            Some(((parts.next()?, parts.next()?), parts.next()?))
        })
        .collect();
    let mut failures = Vec::new();
    for (index, client) in CLIENTS.into_iter().enumerate() {
        for Login { name, rejection, .. } in LOGINS {
            let outcome = outcomes.get(&(client, name)).copied().unwrap_or("no answer");
            let label = format!("{client}: {name}");
            let result = match rejection {
                None => checks.expect_equal(&label, "ok", outcome),
                Some(words) => checks.expect_contains(&label, &[words[index]], outcome),
            };
            failures.extend(result.err().map(|failure| failure.to_string()));
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(TaskError::new(failures.join("\n"))) }
}

/// Checks that the authentication table in `docs/develop/clients.md` lists only settings that the
/// clients have used successfully here.
fn check_documentation(
    place: &TestEnvironment,
    properties: &str,
    checks: &mut CheckReporter,
) -> TaskResult {
    let read = |path: &Path| {
        fs::read_to_string(path)
            .map_err(TaskError::context(format!("cannot read {}", path.display())))
    };
    let document = read(&place.root.join("docs/develop/clients.md"))?;
    let table = document.split("## TLS and authentication").nth(1).unwrap_or_default();
    let python = read(&place.sources("python").join("logins.py"))?;
    let go = read(&place.sources("go").join("logins/main.go"))?;
    let node = read(&place.sources("node").join("logins.js"))?;
    let sources = [properties, &python, &python, &node, &go, &go];
    for (client, source) in CLIENTS.into_iter().zip(sources) {
        let row = table.lines().find(|line| line.starts_with(&format!("| {client}")));
        let settings = row.unwrap_or_default().split('`').skip(1).step_by(2);
        let settings: Vec<&str> = settings.collect();
        if settings.is_empty() {
            return Err(TaskError::new(format!(
                "docs/develop/clients.md has no logins of {client}"
            )));
        }
        checks.expect_contains(&format!("docs/develop/clients.md: {client}"), &settings, source)?;
    }
    Ok(())
}
