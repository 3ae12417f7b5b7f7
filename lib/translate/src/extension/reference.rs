//! Writes the entries of a service's own settings in the reference and in the schema. `make golden` updates both.

use std::fmt::Write as _;

use expect_test::expect_file;
use settings::Shape;
use settings::service::{DECLARATIONS, Declaration};

use super::SCHEMA;

const REFERENCE: &str = include_str!("../../../../docs/reference/x-swarmd.md");

#[test]
fn the_reference_has_the_declared_settings() {
    let rows = String::from_iter(DECLARATIONS.iter().map(row));
    let reference = replace(
        REFERENCE,
        "| Key of a service | Meaning | Example |\n|---|---|---|\n",
        "| `affinity`",
        &rows,
    );
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/x-swarmd.md")]
        .assert_eq(&reference);

    let properties = String::from_iter(DECLARATIONS.iter().map(property));
    let head = "\"service\": {\n      \"type\": \"object\",\n      \"additionalProperties\": false,\n      \"properties\": {\n";
    let schema = replace(SCHEMA, head, "        \"affinity\"", &properties);
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../dist/x-swarmd.schema.json")].assert_eq(&schema);
}

/// Replaces what lies between `head` and the next `tail`.
fn replace(text: &str, head: &str, tail: &str, new: &str) -> String {
    let (before, rest) = text.split_once(head).unwrap();
    let (_, after) = rest.split_once(tail).unwrap();
    format!("{before}{head}{new}{tail}{after}")
}

fn row(Declaration { setting, words, about, example, guide, .. }: &Declaration) -> String {
    let key = format!("`{}`", setting.name);
    let key = guide.map_or(key.clone(), |guide| format!("[{key}](../guides/{guide})"));
    let values = match words() {
        words if words.is_empty() => example.trim_matches('"').to_owned(),
        words => words.join("`, `"),
    };
    format!("| {key} | {about} | `{values}` |\n")
}

fn property(Declaration { setting, words, about, example, .. }: &Declaration) -> String {
    let words = words();
    let mut lines = vec![format!(r#""description": {about:?}"#)];
    if setting.shape == Shape::List {
        let items = match setting.name {
            "routes" => r##"{"anyOf": [{"type": "string"}, {"$ref": "#/definitions/route"}]}"##,
            _ => r#"{"type": "string"}"#,
        };
        lines.extend([r#""type": ["array", "string"]"#.into(), format!(r#""items": {items}"#)]);
    } else if words.is_empty() {
        lines.push(r#""type": "string""#.into());
    } else {
        let mut values = String::from(if words == ["true", "false"] { "true, false, " } else { "" });
        write!(values, r#""{}""#, words.join(r#"", ""#)).unwrap();
        lines.push(format!(r##""anyOf": [{{"enum": [{values}]}}, {{"$ref": "#/definitions/variable"}}]"##));
    }
    lines.push(format!(r#""examples": [{example}]"#));

    format!("        \"{}\": {{\n          {}\n        }},\n", setting.name, lines.join(",\n          "))
}
