//! Text tables with columns sized to their contents and right-aligned numbers.

use std::io::{self, Write};

use comfy_table::CellAlignment;
use comfy_table::presets::NOTHING;
use milena_reports::format::controls::escape_controls;

/// A text table for terminal output.
#[derive(Debug)]
pub struct Table(comfy_table::Table);

impl Table {
    /// Creates a table from its column titles. A title that starts with `>` belongs to a column of
    /// numbers.
    pub fn new(titles: &[&str]) -> Self {
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING).set_header(titles.iter().map(|it| it.trim_start_matches('>')));
        for (column, title) in table.column_iter_mut().zip(titles) {
            column.set_padding((0, 2));
            if title.starts_with('>') {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        Self(table)
    }

    /// Adds a row. Control characters are escaped, so that untrusted text cannot control the
    /// terminal.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.0.add_row(cells.into_iter().map(printable));
    }

    /// Prints the table, with an indent before every line.
    pub fn write(&self, indent: &str, out: &mut impl Write) -> io::Result<()> {
        self.0.lines().try_for_each(|line| writeln!(out, "{indent}{}", line.trim_end()))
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
    fn a_wide_character_takes_two_columns() {
        let mut table = Table::new(&["NAME", "NOTE"]);
        table.row(["日本語".to_owned(), "x".to_owned()]);
        let mut out = Vec::new();
        table.write("", &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "NAME    NOTE\n日本語  x\n");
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
