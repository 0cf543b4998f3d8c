//! Renders JSON as an indented tree that folds without JavaScript. It works on the text, so numbers
//! keep their digits, and objects their order and duplicate names.

use maud::{Html, html};
use milena_schemas::json_tokens::tokens;

use crate::console::ui::user_text;

/// Browsers are slow to lay out more lines than this.
const MAX_LINES: usize = 50_000;

/// Renders a valid JSON document. Returns `None` if it has too many lines.
pub fn render(json: &str) -> Option<Html> {
    let mut output = String::new();
    let mut line = String::new();
    let mut lines = 0;
    let mut tokens = tokens(json).peekable();
    while let Some(token) = tokens.next() {
        let is_opening = matches!(token, "{" | "[");
        let is_closing = matches!(token, "}" | "]");
        if tokens.next_if_eq(&":").is_some() {
            line = html! { span.json-name { (user_text(token)) } ": " }.into_string();
            continue;
        }
        if is_opening {
            line.push_str(token);
            match tokens.next_if(|next| matches!(*next, "}" | "]")) {
                Some(closing) => line.push_str(closing),
                None => {
                    let fold = if token == "{" { "json-object" } else { "json-array" };
                    output += &format!("<details open><summary class=\"{fold}\">{line}</summary>");
                    line.clear();
                    continue;
                }
            }
        } else if is_closing {
            line.push_str(token);
        } else {
            let class = if token.starts_with('"') { "json-string" } else { "json-literal" };
            line += &html! { span class=(class) { (user_text(token)) } }.into_string();
        }
        line.push_str(tokens.next_if_eq(&",").unwrap_or_default());
        output += &if is_closing {
            format!("<div class=\"json-end\">{line}</div></details>")
        } else {
            format!("<div>{line}</div>")
        };
        line.clear();
        lines += 1;
        if lines > MAX_LINES {
            return None;
        }
    }
    Some(html! { div.json.mono { (Html::from_already_escaped(output)) } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_fold_and_their_text_is_escaped() {
        let tree = render("{\"<a>\": [1.50, {}], \"b\": \"}\\\"\u{202e}\"}").unwrap().into_string();
        assert_eq!(tree.matches("<details open>").count(), 2, "{tree}");
        assert_eq!(tree.matches("</details>").count(), 2, "{tree}");
        for expected in ["&lt;a&gt;", "1.50", "<div>{}</div>", r"}\&quot;\u{202e}"] {
            assert!(tree.contains(expected), "{expected}: {tree}");
        }
    }
}
