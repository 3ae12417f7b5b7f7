//! Templates that are whole files, such as secrets and configs.
//!
//! Invariant: an error has no part of the template or of a value, since either may be secret.

use std::fmt;

use serde_json::Value;

use super::error::Located;
use super::evaluation::{self, Limits, Settings};
use super::{Function, parser};

/// A template of 1,000 KiB can have several others of that size filled in.
const LIMITS: Limits = Limits { output_bytes: 4 << 20, work_bytes: Some(128 << 20) };

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DocumentError {
    /// Lines and columns count from 1.
    pub line: usize,
    pub column: usize,
    pub reason: String,
}

impl DocumentError {
    /// `before` is the text up to the place of the error.
    fn behind(before: &str, reason: &str) -> Self {
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        let (line, column) = (before.matches('\n').count() + 1, last_line.chars().count() + 1);
        Self { line, column, reason: reason.to_owned() }
    }
}

impl fmt::Display for DocumentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}: {}", self.line, self.column, self.reason)
    }
}

impl std::error::Error for DocumentError {}

/// Applies `template` to `object`. The text outside of actions stays as it is, also its backslashes.
pub fn render_document(
    template: &[u8],
    object: &Value,
    functions: &[Function<'_>],
) -> Result<String, DocumentError> {
    let text = str::from_utf8(template).map_err(|_| {
        let valid = template.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        DocumentError::behind(valid, "a template must be text in UTF-8")
    })?;
    let locate = |error: Located| DocumentError::behind(&text[..error.offset], error.summary());
    let names: Vec<&str> = functions.iter().map(|function| function.name).collect();
    let nodes = parser::parse(text, &names).map_err(locate)?;
    let settings = Settings { optional_fields: &[], functions, limits: LIMITS };
    evaluation::render(&nodes, object, settings).map_err(locate)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn render(template: impl AsRef<[u8]>) -> Result<String, String> {
        let secret = |arguments: &[String]| match arguments {
            [name] if name == "db" => Ok("hunter2 &/".to_owned()),
            _ => Err("there is only db".to_owned()),
        };
        let object = json!({ "Task": { "Slot": "2" } });
        let functions = [Function { name: "secret", call: &secret }];
        render_document(template.as_ref(), &object, &functions).map_err(|error| error.to_string())
    }

    #[test]
    fn backslashes_are_escapes_only_in_strings() {
        for (template, expected) in [
            (r"a\tb\n{{.Task.Slot}}", r"a\tb\n2"),
            (r#"{{"a\tb\n\\n\x41\u00e9\""}}{{`\n`}}"#, "a\tb\n\\nAé\"\\n"),
            (r#"{{"\033[0m\a"}} {{0644}} {{0x1f}} {{0.5}}"#, "\x1b[0m\x07 420 31 0.5"),
            (r#"{{printf "%02s %x" .Task.Slot "é"}}"#, "02 c3a9"),
            (r#"{{secret "db"}} {{"db" | secret | urlquery}}"#, "hunter2 &/ hunter2+%26%2F"),
        ] {
            assert_eq!(render(template).unwrap(), expected, "{template}");
        }
    }

    #[test]
    fn errors_name_the_place_and_no_part_of_the_data() {
        for (action, reason) in [
            ("{{hunter2}}", "there is no such function"),
            ("{{.hunter2}}", "there is no such field; there are Task"),
            ("{{$hunter2}}", "the variable is not declared"),
            (r#"{{secret "hunter2"}}"#, "secret: there is only db"),
            (r#"{{(secret "db").A}}"#, "only objects have fields"),
            (r#"{{range secret "db"}}{{end}}"#, "range needs a list or an object"),
            (r#"{{eq (secret "db") 1}}"#, "eq cannot use these arguments"),
            (r#"{{printf "hunter2 %d"}}"#, "printf cannot use these arguments"),
            ("{{if 1}}{{1}}hunter2", "{{if}} has no {{end}}"),
            ("{{\"hunter2", "a string is not closed"),
            ("{{2hunter2}}", "this is no valid action of Go's templates"),
            ("{{1 #hunter2}}", "this is no valid action of Go's templates"),
        ] {
            let error = render(format!("{{{{1}}}}\né {action}")).unwrap_err();
            assert_eq!(error, format!("line 2, column 3: {reason}"), "{action}");
        }
        assert_eq!(render(b"a\nb\xff").unwrap_err(), "line 2, column 2: a template must be text in UTF-8");
    }

    #[test]
    fn large_templates_work_and_cannot_use_up_the_machine() {
        let count = (1000 << 10) / "{{.Task.Slot}}".len();
        assert_eq!(render("{{.Task.Slot}}".repeat(count)).unwrap().len(), count);
        let long = "{{$x := \"12345678\"}}".to_owned() + &"{{$x = print $x $x}}".repeat(17);
        assert!(render(long.clone() + &"{{$x}}".repeat(5)).unwrap_err().contains("the output has more than"));
        assert!(render(long + &"{{$y := $x}}".repeat(1000)).unwrap_err().contains("works on more than"));
    }

    #[test]
    fn copies_of_an_object_count_as_work() {
        let object = json!({ "Service": { "Labels": { "a": "x".repeat(1 << 20) } } });
        let template = r#"{{$s := index . "Service"}}"#.to_owned() + &"{{$t := $s}}".repeat(200);
        let error = render_document(template.as_bytes(), &object, &[]).unwrap_err();
        assert!(error.to_string().contains("works on more than"));
    }

    const PARTS: [&str; 20] = [
        "{{",
        "}}",
        " ",
        "\n",
        "é",
        "\"",
        "\\",
        "\\x",
        "\\u",
        ".",
        "$",
        "(",
        ")",
        "range",
        "else",
        "end",
        "index",
        "secret \"db\"",
        "hunter2",
        "1",
    ];

    proptest! {
        #[test]
        fn no_error_quotes_the_template_or_a_value(
            parts in proptest::collection::vec(proptest::sample::select(PARTS.to_vec()), 0..20),
        ) {
            let error = render("{{".to_owned() + &parts.concat()).err().unwrap_or_default();
            prop_assert!(!error.contains("hunter"), "{}", error);
        }
    }
}
