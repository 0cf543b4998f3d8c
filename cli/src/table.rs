//! Text tables with columns sized to their contents and right-aligned numbers.

use std::io::{self, Write};

use milena_reports::format::controls::escape_controls;

/// A text table for terminal output.
#[derive(Debug)]
pub struct Table {
    rows: Vec<Vec<String>>,
    /// Which columns are right-aligned.
    right: Vec<bool>,
}

impl Table {
    /// Creates a table from its column titles. A title that starts with `>` belongs to a column of
    /// numbers.
    pub fn new(titles: &[&str]) -> Self {
        let right = titles.iter().map(|title| title.starts_with('>')).collect();
        let head = titles.iter().map(|title| title.trim_start_matches('>').to_owned());
        Self { rows: vec![head.collect()], right }
    }

    /// Adds a row. Control characters are escaped, so that untrusted text cannot control the
    /// terminal.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(printable).collect());
    }

    /// Prints the table, with an indent before every line.
    pub fn write(&self, indent: &str, out: &mut impl Write) -> io::Result<()> {
        let width = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.right.len()).map(width).collect();
        for row in &self.rows {
            let cells = row.iter().zip(&widths).zip(&self.right).map(|((cell, width), right)| {
                if *right { format!("{cell:>width$}") } else { format!("{cell:<width$}") }
            });
            let line = cells.collect::<Vec<_>>().join("  ");
            writeln!(out, "{indent}{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// Escapes the control characters in a string.
pub fn printable(text: String) -> String {
    escape_controls(&text, "").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group name must not be able to clear the screen or inject a line.
    #[test]
    fn control_characters_are_shown() {
        let mut table = Table::new(&["NAME"]);
        table.row(["a\u{1b}[2J\nb".to_owned()]);
        let mut out = Vec::new();
        table.write("", &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "NAME\na\\u{1b}[2J\\nb\n");
    }

    #[test]
    fn columns_are_as_wide_as_their_cells() {
        let mut table = Table::new(&["NAME", ">RECORDS", "NOTE"]);
        table.row(["a".to_owned(), "7".to_owned(), String::new()]);
        table.row(["längst".to_owned(), "12,345".to_owned(), "x".to_owned()]);
        let mut out = Vec::new();
        table.write("  ", &mut out).unwrap();
        let expected = "  NAME    RECORDS  NOTE\n  a             7\n  längst   12,345  x\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
