//! Formats the diagnostic report of a process.

use std::collections::BTreeMap;
use std::io::{self, Write};

use milena_broker::tools::Section;
use milena_reports::format::names::{Name, NameKind};
use milena_runtime::system::threads::ThreadState;

use super::evidence::Evidence;
use super::findings::findings;
use super::names::NameStyle;
use super::process::ProcessReport;
use super::stacks::CommonStack;
use crate::output::format_bytes;
use crate::table::Table;

/// The maximum number of connections with unsent or unread bytes to list.
const MAX_CONNECTIONS: usize = 50;

/// The maximum number of functions per stack printed to the screen.
const MAX_FUNCTIONS: usize = 9;

/// Formatting options for a report.
pub struct ReportStyle {
    /// How names appear.
    pub names: NameStyle,
    /// The maximum number of rows per table.
    pub most_rows: usize,
}

impl ReportStyle {
    /// Writes the report, starting with the findings.
    pub fn write(&self, evidence: &Evidence, out: &mut impl Write) -> io::Result<()> {
        let Evidence { process, before, after, stacks, node } = evidence;
        if matches!(self.names, NameStyle::Pseudonyms(_)) {
            writeln!(
                out,
                "A report of `milena debug`. It contains no records or secrets. Names are replaced \
                 by pseudonyms, which are the same in all reports of the cluster.\n"
            )?;
        }
        writeln!(out, "Findings")?;
        let mut found = node.as_ref().map(|node| node.findings.clone()).unwrap_or_default();
        found.extend(findings(process, before, after));
        for finding in &found {
            writeln!(out, "  {}", self.names.write(finding))?;
        }
        if found.is_empty() {
            writeln!(
                out,
                "  no stalls on this node; run `milena cluster health` to check the cluster"
            )?;
        }
        self.write_process(process, out)?;
        match node {
            Ok(node) => {
                for section in &node.sections {
                    self.write_section(section, out)?;
                }
            }
            Err(error) => {
                let why = self.names.write(error);
                writeln!(out, "\nThe broker did not report its state: {why}")?;
            }
        }
        write_threads(before, after, out)?;
        match stacks {
            Ok(stacks) => self.write_stacks(stacks, after, out),
            Err(refused) => writeln!(out, "\nStacks\n  none: {refused}"),
        }
    }

    fn write_process(&self, process: &ProcessReport, out: &mut impl Write) -> io::Result<()> {
        let ProcessReport { pid, command, version, kernel, .. } = process;
        let command = self.names.write(command);
        writeln!(
            out,
            "\nProcess {pid}\n  command      {command}\n  this binary  {version}, {kernel}"
        )?;
        for (name, value) in &process.memory {
            writeln!(out, "  {name:<12} {}", format_bytes(*value))?;
        }
        let (open, limit) = process.files;
        writeln!(out, "  open files   {open} of {limit}")?;
        writeln!(out, "\nData directories")?;
        for directory in &process.directories {
            let (free, total) = directory.space;
            let space = format!("{} free of {}", format_bytes(free), format_bytes(total));
            let path = directory.path.to_string_lossy();
            let path = self.names.write(&Name(NameKind::Path, &path).to_string());
            let requests = match directory.under_way {
                Some(count) => format!("; its disk has {count} requests in flight"),
                None => String::new(),
            };
            writeln!(out, "  {path}: {space}{requests}")?;
        }
        writeln!(out, "\nSockets")?;
        for socket in &process.listening {
            let waiting = socket.waiting;
            writeln!(
                out,
                "  listening on port {}; {waiting} connections are waiting to be accepted",
                socket.port
            )?;
        }
        writeln!(out, "  {} connections", process.connections.len())?;
        let is_busy = |it: &&super::process::Connection| it.unsent + it.unread > 0;
        let busy = process.connections.iter().filter(is_busy).take(MAX_CONNECTIONS);
        let rows = busy.map(|it| {
            let remote = Name(NameKind::Host, &it.remote.to_string()).to_string();
            vec![it.port.to_string(), remote, it.unsent.to_string(), it.unread.to_string()]
        });
        let columns = [">PORT", "CLIENT ADDRESS", ">SEND QUEUE", ">RECEIVE QUEUE"];
        self.write_section(
            &Section {
                title: "Connections with queued bytes".to_owned(),
                columns: columns.map(str::to_owned).to_vec(),
                rows: rows.collect(),
            },
            out,
        )?;
        writeln!(out, "\nPressure (the share of time in which tasks were stalled)")?;
        for (resource, line) in &process.pressure {
            writeln!(out, "  {resource:<7} {line}")?;
        }
        Ok(())
    }

    fn write_section(&self, section: &Section, out: &mut impl Write) -> io::Result<()> {
        let Section { title, columns, rows } = section;
        if rows.is_empty() {
            return Ok(());
        }
        writeln!(out, "\n{}", self.names.write(title))?;
        let columns: Vec<String> = columns.iter().map(|column| self.names.write(column)).collect();
        let mut table = Table::new(&columns.iter().map(String::as_str).collect::<Vec<_>>());
        for row in rows.iter().take(self.most_rows) {
            table.row(row.iter().map(|cell| self.names.write(cell)));
        }
        table.write("  ", out)?;
        let left = rows.len().saturating_sub(self.most_rows);
        if left > 0 {
            writeln!(out, "  … and {left} more, which `-o FILE` writes")?;
        }
        Ok(())
    }

    fn write_stacks(
        &self,
        stacks: &[CommonStack],
        threads: &[ThreadState],
        out: &mut impl Write,
    ) -> io::Result<()> {
        writeln!(out, "\nStacks (the innermost function first)")?;
        let mut idle = 0;
        for stack in stacks {
            let functions = if self.is_whole() {
                stack.functions.iter().collect()
            } else {
                telling(&stack.functions)
            };
            if functions.len() < 2 && !self.is_whole() {
                idle += stack.threads.len();
                continue;
            }
            let mut names: BTreeMap<&str, Vec<String>> = BTreeMap::new();
            for thread in threads.iter().filter(|thread| stack.threads.contains(&thread.id)) {
                names.entry(&thread.name).or_default().push(thread.id.to_string());
            }
            let names: Vec<String> =
                names.iter().map(|(name, ids)| format!("{name} ({})", ids.join(", "))).collect();
            writeln!(out, "  {}", names.join(", "))?;
            for function in functions {
                writeln!(out, "      {function}")?;
            }
        }
        if idle > 0 {
            writeln!(out, "  {idle} more are outside Milena's code, for example waiting for work")?;
        }
        Ok(())
    }

    /// Returns whether the report is written in full, as it is to a file.
    fn is_whole(&self) -> bool {
        self.most_rows == usize::MAX
    }
}

/// Selects the innermost function of a stack, followed by those that show what Milena is doing.
fn telling(functions: &[String]) -> Vec<&String> {
    let is_own = |name: &&String| {
        name.contains("milena_") && !name.contains("{{closure}}") && !name.contains("watched")
    };
    let innermost = functions.first().into_iter();
    innermost.chain(functions.iter().skip(1).filter(is_own)).take(MAX_FUNCTIONS).collect()
}

fn write_threads(
    before: &[ThreadState],
    after: &[ThreadState],
    out: &mut impl Write,
) -> io::Result<()> {
    writeln!(out, "\nThreads")?;
    let mut table = Table::new(&[">ID", "NAME", "STATE", ">CPU", ">SWITCHES", "WAITS IN"]);
    for thread in after {
        let earlier = before.iter().find(|earlier| earlier.id == thread.id);
        let since = |now: u64, then: fn(&ThreadState) -> u64| {
            now.saturating_sub(earlier.map_or(0, then)).to_string()
        };
        table.row([
            thread.id.to_string(),
            thread.name.clone(),
            thread.state.to_string(),
            format!("{} %", since(thread.cpu_ticks, |thread| thread.cpu_ticks)),
            since(thread.switches, |thread| thread.switches),
            thread.waits_in.clone(),
        ]);
    }
    table.write("  ", out)
}
