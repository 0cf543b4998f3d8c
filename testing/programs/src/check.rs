//! Checks of the suites. Each prints a line; the first that fails ends its suite with an error.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// The number of characters printed from each end of a long text.
const EXCERPT_CHARS: usize = 800;

/// The time between two attempts.
const POLL: Duration = Duration::from_millis(100);

/// Why a suite ended early: a check failed, or a step could not be done.
#[derive(Debug)]
pub struct TaskError(String);

pub type TaskResult<T = ()> = Result<T, TaskError>;

impl TaskError {
    pub fn new(what: impl Into<String>) -> Self {
        Self(what.into())
    }

    /// Prefixes an error with a description of the failed step.
    pub fn context<E: Display>(what: impl Display) -> impl FnOnce(E) -> Self {
        move |error| Self(format!("{what}: {error}"))
    }
}

impl Display for TaskError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for TaskError {}

/// Prints and counts the checks.
#[derive(Debug, Default)]
pub struct CheckReporter {
    passed: usize,
    /// The prefix of each line, if several suites run at the same time.
    prefix: String,
}

impl CheckReporter {
    /// Creates a reporter for a suite that runs concurrently with others.
    pub fn of(suite: &str) -> Self {
        Self { passed: 0, prefix: format!("{suite}: ") }
    }

    pub fn passed(&self) -> usize {
        self.passed
    }

    /// Prints a line from a program that runs its own checks. Lines that start with `ok: ` count as
    /// passed checks.
    pub fn take_line(&mut self, line: &str) {
        self.passed += usize::from(line.starts_with("ok: "));
        println!("{}{line}", self.prefix);
    }

    /// Reports a check that passed.
    pub fn pass(&mut self, name: &str) {
        self.take_line(&format!("ok: {name}"));
    }

    /// Checks that two values are equal.
    pub fn expect_equal(
        &mut self,
        name: &str,
        expected: impl Display,
        actual: impl Display,
    ) -> TaskResult {
        let (expected, actual) = (expected.to_string(), actual.to_string());
        if expected != actual {
            return Err(mismatch(name, &expected, &actual));
        }
        self.pass(name);
        Ok(())
    }

    /// Checks that `ask` returns the expected value within this time.
    pub fn expect_eventually(
        &mut self,
        name: &str,
        expected: impl Display,
        within: Duration,
        ask: impl Fn() -> TaskResult<String>,
    ) -> TaskResult {
        let expected = expected.to_string();
        let actual = poll_until(&expected, within, ask);
        self.expect_equal(name, expected, actual)
    }

    /// Checks that a text contains all these parts.
    pub fn expect_contains(&mut self, name: &str, expected: &[&str], actual: &str) -> TaskResult {
        if let Some(missing) = expected.iter().find(|part| !actual.contains(**part)) {
            return Err(mismatch(name, &format!("… {missing} …"), actual));
        }
        self.pass(name);
        Ok(())
    }
}

/// Calls `ask` until it returns the expected value or times out, and returns the last value. An
/// error counts as a value.
pub fn poll_until(
    expected: &str,
    within: Duration,
    ask: impl Fn() -> TaskResult<String>,
) -> String {
    let deadline = Instant::now() + within;
    loop {
        let actual = ask().unwrap_or_else(|failure| failure.to_string());
        if actual == expected || Instant::now() > deadline {
            return actual;
        }
        std::thread::sleep(POLL);
    }
}

fn mismatch(name: &str, expected: &str, actual: &str) -> TaskError {
    let (expected, actual) = (abbreviate(expected), abbreviate(actual));
    TaskError(format!("failed: {name}\nexpected: {expected}\nactual:   {actual}"))
}

/// Shortens a text to its beginning and end.
pub fn abbreviate(text: &str) -> String {
    let text = text.trim_end();
    let count = text.chars().count();
    if count <= 2 * EXCERPT_CHARS {
        return text.to_owned();
    }
    let head: String = text.chars().take(EXCERPT_CHARS).collect();
    let tail: String = text.chars().skip(count - EXCERPT_CHARS).collect();
    format!("{head}\n… {} characters …\n{tail}", count - 2 * EXCERPT_CHARS)
}
