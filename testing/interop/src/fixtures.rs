//! Runs the manual's fixtures for pytest, Node.js, JUnit and Go, each of which starts `milena dev`.

use std::os::unix::fs::symlink;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

const LIMIT: Duration = Duration::from_secs(600);
const PAGE: &str = "docs/start/testing.md";
/// The language of each fixture on the page, and the folder and the file that contain it.
const EXAMPLES: [[&str; 3]; 5] = [
    ["python", "fixtures", "test_duplicate.py"],
    ["python", "fixtures", "test_orders.py"],
    ["js", "fixtures", "orders.test.js"],
    ["java", "fixtures", "OrdersTest.java"],
    ["go", "go", "fixture/orders_test.go"],
];

pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    compare_with_manual(place)?;
    checks.pass("the manual shows the fixtures that run here");
    let bin = place.scratch("fixtures")?;
    symlink(&place.binary, bin.path().join("milena")).map_err(TaskError::context("cannot link"))?;
    let path = format!("{}:{}", bin.path().display(), std::env::var("PATH").unwrap_or_default());
    let go = ExternalProgram::new("go", LIMIT)
        .args(["test", "-mod=readonly", "-count=1", "./fixture"])
        .current_dir(&place.sources("go"));
    for (name, runner) in [
        ("pytest", pytest(place)?),
        ("Node.js", node(place)?),
        ("JUnit", junit(place)?),
        ("Go", go),
    ] {
        runner.env("PATH", &path).env("MILENA_BIN", &place.binary).run_for_stdout()?;
        checks.pass(&format!("the tests of {name} pass"));
    }
    Ok(())
}

fn compare_with_manual(place: &TestEnvironment) -> TaskResult {
    let words = |bytes: Vec<u8>| {
        String::from_utf8_lossy(&bytes).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let page = words(packages::read(&place.root.join(PAGE))?);
    for [language, folder, file] in EXAMPLES {
        let source = words(packages::read(&place.sources(folder).join(file))?);
        let fence = format!("{language} ");
        let mut blocks = page.split("```").filter_map(|block| block.strip_prefix(&fence));
        if !blocks.any(|block| source.contains(block.trim())) {
            return Err(TaskError::new(format!("{PAGE} differs from {file}")));
        }
    }
    Ok(())
}

fn pytest(place: &TestEnvironment) -> TaskResult<ExternalProgram> {
    Ok(ExternalProgram::new(packages::python_with(place, "fixtures")?, LIMIT)
        .args(["-B", "-m", "pytest", "-p", "no:cacheprovider", "-p", "milena_dev.pytest_plugin"])
        .env("PYTHONPATH", place.root.join("packaging/python"))
        .current_dir(&place.sources("fixtures")))
}

fn node(place: &TestEnvironment) -> TaskResult<ExternalProgram> {
    let clients = packages::node(place, "node")?.join("node_modules");
    let ours = place.root.join("packaging/npm");
    Ok(ExternalProgram::new("node", LIMIT)
        .args(["--test", "orders.test.js", "package.test.js"])
        .env("NODE_PATH", format!("{}:{}", clients.display(), ours.display()))
        .current_dir(&place.sources("fixtures")))
}

fn junit(place: &TestEnvironment) -> TaskResult<ExternalProgram> {
    let (sources, directory) = (place.sources("fixtures"), place.installed.join("junit"));
    let pom = sources.join("pom.xml");
    packages::install_if_changed(place, &directory, &packages::read(&pom)?, || {
        packages::copy_jars(&pom, &directory)
    })?;
    let class_path = format!("{}:{1}/*:{1}", packages::kafka(place)?, directory.display());
    ExternalProgram::new("javac", LIMIT)
        .args(["-proc:none", "-cp", &class_path, "-d"])
        .args([directory, sources.join("OrdersTest.java")])
        .run_for_stdout()?;
    Ok(ExternalProgram::new("java", LIMIT)
        .args(["-cp", &class_path, "org.junit.platform.console.ConsoleLauncher", "execute"])
        .args(["--fail-if-no-tests", "--select-class=OrdersTest"]))
}
