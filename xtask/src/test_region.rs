//! Tells the lines of items with `#[cfg(test)]` from the code around them, in formatted files.

/// The position of a line relative to an item, field or statement with `#[cfg(test)]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestRegion {
    Outside,
    /// At the attributes of such an item, or at its lines before any opens a bracket.
    Begin,
    /// In such an item, which ends with a closing bracket at this indentation.
    Within {
        indent: usize,
    },
    /// At its last line.
    End,
}

impl TestRegion {
    /// Returns the position of `line`, given that of the line before it.
    pub fn after_line(self, line: &str) -> Self {
        let code = line.trim();
        let indent = line.len() - line.trim_start().len();
        let is_complete = code.ends_with([';', ',', '}']);
        match self {
            Self::Outside | Self::End if code == "#[cfg(test)]" => Self::Begin,
            Self::Outside | Self::End => Self::Outside,
            Self::Begin if code.starts_with("#[") || code.starts_with("//") => Self::Begin,
            Self::Begin if is_complete => Self::End,
            Self::Begin if code.ends_with(['{', '(', '[']) || code == "where" => {
                Self::Within { indent }
            }
            Self::Within { indent: first }
                if indent == first && code.starts_with(['}', ')', ']']) && is_complete =>
            {
                Self::End
            }
            unchanged => unchanged,
        }
    }
}

/// Returns the lines that are compiled without the tests.
pub fn lines_outside_tests(text: &str) -> impl Iterator<Item = &str> {
    let mut region = TestRegion::Outside;
    text.lines().filter(move |line| {
        region = region.after_line(line);
        region == TestRegion::Outside
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_ends_with_its_item() {
        for item in [
            "mod tests;",
            "field: u8,",
            "#[derive(Debug)]\nstruct A {\n    a: B,\n}",
            "fn f(\n    a: A,\n) -> B {\n    g();\n}",
            "fn f<A>()\nwhere\n    A: B,\n{\n    g();\n}",
            "const A: [u8; 1] = [\n    1,\n];",
            "let a =\n    b();",
            "mod tests {\n    fn f() {\n    }\n}",
        ] {
            let text = format!("before\n#[cfg(test)]\n{item}\nafter");
            assert_eq!(Vec::from_iter(lines_outside_tests(&text)), ["before", "after"], "{item}");
        }
    }
}
