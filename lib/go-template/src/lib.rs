//! Go's template language, as far as it is used with Docker: a [`Template`] for `--format`, [`render_document`] for
//! secrets and configs, and [`placeholders`] for the settings of containers.
//!
//! `parser` turns the text into nodes, `evaluation` applies them to an object, and `functions` are what they can call.
//! The nesting, the steps and the output are limited, so that a mistake in a template cannot use up the machine.

mod document;
mod error;
mod escapes;
mod evaluation;
mod functions;
mod node;
mod parser;
mod placeholders;
mod printf;
mod text_limits;

use anyhow::{Context as _, Result};
use serde_json::Value;

pub use document::{DocumentError, render_document};
pub use placeholders::{Piece, PlaceholderError, placeholders};

use evaluation::{Limits, Settings};
use node::{Node, Operand, Pipeline};

/// The object of `--format` may be a list of all objects of a swarm.
const LIMITS: Limits = Limits { output_bytes: 256 << 20, work_bytes: None };

/// A function that the caller adds to the language. It replaces one with the same name.
pub struct Function<'a> {
    pub name: &'static str,
    pub call: &'a Call<'a>,
}

/// Gets the texts of the arguments. Its error is shown as it is, so it must not quote them.
pub type Call<'a> = dyn Fn(&[String]) -> Result<String, String> + 'a;

pub struct Template {
    text: String,
    nodes: Vec<Node>,
    optional_fields: &'static [&'static str],
}

impl Template {
    /// Parses a template. As in Docker, `\t` and `\n` stand for a tab and a newline.
    pub fn parse(text: &str) -> Result<Self> {
        let text = text.replace("\\t", "\t").replace("\\n", "\n");
        let nodes = parser::parse(&text, &[]).map_err(|located| located.error);
        let nodes = nodes.with_context(|| format!("--format {text:?}"))?;
        Ok(Self { text, nodes, optional_fields: &[] })
    }

    /// An object may lack these fields, which are empty then. Any other field that it lacks is an error.
    #[must_use]
    pub fn with_optional_fields(self, optional_fields: &'static [&'static str]) -> Self {
        Self { optional_fields, ..self }
    }

    /// Returns whether the template is the same text for all objects.
    pub fn is_plain_text(&self) -> bool {
        self.nodes.iter().all(|node| matches!(node, Node::Text(_)))
    }

    pub fn render(&self, object: &Value) -> Result<String> {
        let settings = Settings { optional_fields: self.optional_fields, functions: &[], limits: LIMITS };
        let rendered = evaluation::render(&self.nodes, object, settings);
        rendered.map_err(|located| located.error).with_context(|| format!("--format {:?}", self.text))
    }

    /// Renders the template with the titles of fields instead of their values.
    pub fn titles(&self, title_of: impl Fn(&str) -> String) -> String {
        titles(&self.nodes, &title_of)
    }
}

fn titles(nodes: &[Node], title_of: &dyn Fn(&str) -> String) -> String {
    let title = |node: &Node| match node {
        Node::Text(text) => text.clone(),
        Node::Value(pipeline) if pipeline.variables.is_empty() => {
            first_field(pipeline).map(title_of).unwrap_or_default()
        }
        Node::If(block) | Node::With(block) | Node::Range(block) => titles(&block.body, title_of),
        Node::Value(_) | Node::Break | Node::Continue => String::new(),
    };
    nodes.iter().map(title).collect()
}

fn first_field(pipeline: &Pipeline) -> Option<&str> {
    pipeline.commands.iter().flatten().find_map(|operand| match operand {
        Operand::Field(_, names) => names.last().map(String::as_str),
        Operand::Pipeline(pipeline) => first_field(pipeline),
        _ => None,
    })
}

/// The text of a value. Lists and objects are printed as JSON.
pub fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn render(template: &str) -> Result<String> {
        let object = json!({
            "ID": "abcdef0123456789",
            "Name": "web",
            "Replicas": 3,
            "Ratio": 0.5,
            "Labels": { "a.b": "1", "tier": "front" },
            "Env": ["A=1", "B=2"],
            "Nodes": [{ "Name": "h1", "Leader": true }, { "Name": "h2", "Leader": false }],
            "Id2": null,
        });
        Template::parse(template)?.with_optional_fields(&["Ports", "UpdateStatus"]).render(&object)
    }

    #[test]
    fn templates_are_rendered_as_in_go() {
        for (template, expected) in [
            ("{{.Name}} {{ .ID }}!", "web abcdef0123456789!"),
            ("{{range .Env}}[{{.}}]{{end}}", "[A=1][B=2]"),
            ("{{range $i, $e := .Env}}{{if $i}}, {{end}}{{$e}}{{end}}", "A=1, B=2"),
            ("{{range $k, $v := .Labels}}{{$k}}:{{$v}} {{end}}", "a.b:1 tier:front "),
            ("{{range .Nodes}}{{if .Leader}}{{.Name}} of {{$.Name}}{{end}}{{end}}", "h1 of web"),
            ("{{range .Nodes}}{{if eq .Name \"h2\"}}{{break}}{{end}}{{.Name}}{{end}}", "h1"),
            ("{{range .Nodes}}{{if .Leader}}{{continue}}{{end}}{{.Name}}{{end}}", "h2"),
            ("{{range .Ports}}{{.}}{{else}}none{{end}}", "none"),
            ("{{if eq .Replicas 1 2}}a{{else if gt .Replicas 2}}b{{else}}c{{end}}", "b"),
            ("{{if and .Name (not .UpdateStatus)}}yes{{end}}", "yes"),
            ("{{or .UpdateStatus .Name}}", "web"),
            ("{{with index .Nodes 1}}{{.Name}}{{else}}none{{end}}", "h2"),
            ("{{(index .Nodes 0).Name}}", "h1"),
            ("{{index .Labels \"a.b\"}}{{index .Labels \"none\"}}", "1"),
            ("{{if .Labels.zone}}a{{else}}b{{end}} {{.Labels.tier}}{{.Labels.Tier}}", "b front"),
            ("{{with .Labels}}{{or .zone .tier}}{{end}}", "front"),
            ("{{len .Env}} {{len .Name}} {{.Env | len}}", "2 3 2"),
            (
                "{{printf \"%-5s|%5s|%05d|%.2f|%q\" .Name .Name .Replicas .Ratio .Name}}",
                "web  |  web|00003|0.50|\"web\"",
            ),
            ("{{printf \"%.3s %d%%\" .ID .Replicas}}", "abc 3%"),
            ("{{.Name | upper | printf \"%s-%s\" \"x\"}}", "x-WEB"),
            ("{{join .Env \", \"}}", "A=1, B=2"),
            ("{{index (split .ID \"def\") 1}}", "0123456789"),
            ("{{slice .ID 0 3}} {{truncate .ID 2}} {{title .Name}}", "abc ab Web"),
            ("{{$n := .Name}}{{range .Env}}{{$n = .}}{{end}}{{$n}}", "B=2"),
            ("a {{- /* trimmed */ -}} b {{- \" c\" }}", "ab c"),
            ("{{range .Env}}{{println .}}{{end}}", "A=1\nB=2\n"),
            ("{{json .Labels}} {{.Env}}", r#"{"a.b":"1","tier":"front"} ["A=1","B=2"]"#),
            (
                r#"{{html "<a>&'"}} {{js "a='b'"}} {{urlquery "a b/" 1}}"#,
                r"&lt;a&gt;&amp;&#39; a\u003D\'b\' a+b%2F1",
            ),
            ("{{.id}}{{.Id2}}", "abcdef0123456789"),
            (r"{{.Name}}\t{{.Replicas}}\n", "web\t3\n"),
        ] {
            assert_eq!(render(template).unwrap(), expected, "{template}");
        }
    }

    #[test]
    fn errors_name_the_template_and_the_cause() {
        for (template, says) in [
            ("{{.Nmae}}", "there is no field \"Nmae\"; there are Env, ID, "),
            ("{{if .Nmae}}{{end}}", "there is no field \"Nmae\""),
            ("{{.Name", "\"{{\" is not closed"),
            ("{{Name}}", "there is no function Name: for a field, write .Name"),
            ("{{if .Name}}x", "{{if}} has no {{end}}"),
            ("{{.Name}}{{end}}x", "{{end}} belongs to no block"),
            ("{{if .Name}}{{else}}{{else}}{{end}}", "two {{else}}"),
            ("{{break}}", "{{break}} is in no {{range}}"),
            ("{{range .Name}}{{end}}", "range needs a list or an object"),
            ("{{$x}}", "$x is not declared"),
            ("{{eq .Name 1}}", "cannot be compared"),
            ("{{.Name .ID}}", "only functions take arguments"),
            ("{{join .Env}}", "join does not take 1 argument"),
            ("{{index .Env 7}}", "index 7"),
            ("{{printf \"%d\" .Name}}", "%d does not fit"),
            ("{{template \"x\"}}", "{{template}} is not supported"),
        ] {
            let error = format!("{:#}", render(template).unwrap_err());
            assert!(error.starts_with("--format ") && error.contains(says), "{template}: {error}");
        }
    }

    #[test]
    fn templates_are_limited() {
        let deep = "{{if .Name}}".repeat(101) + &"{{end}}".repeat(101);
        assert!(format!("{:#}", render(&deep).unwrap_err()).contains("nested"));
        let parentheses = format!("{{{{{}1{}}}}}", "(".repeat(101), ")".repeat(101));
        assert!(format!("{:#}", render(&parentheses).unwrap_err()).contains("nested"));
        let loops = "{{range $.Env}}".repeat(60) + &"{{end}}".repeat(60);
        assert!(format!("{:#}", render(&loops).unwrap_err()).contains("steps"));
        let doubling = "{{$x := .ID}}".to_owned() + &"{{$x = print $x $x}}".repeat(60);
        assert!(format!("{:#}", render(&doubling).unwrap_err()).contains("long"));
        assert!(
            render("{{pad .Name 999999999999 0}}").is_err()
                && render("{{printf \"%999999999s\" .ID}}").is_err()
        );
        let fields = "{{.".to_owned() + &["Id2"; 20_000].join(".") + "}}";
        assert_eq!(render(&fields).unwrap(), "", "nothing has no fields");
    }

    #[test]
    fn json_and_join_cannot_use_up_the_memory() {
        let long = "{{$x := .ID}}".to_owned() + &"{{$x = print $x $x}}".repeat(18);
        for action in ["{{json $x}}", r#"{{join (split (slice $x 0 100000) "") $x}}"#] {
            let error = render(&format!("{long}{action}")).unwrap_err().root_cause().to_string();
            assert!(error.starts_with(&action[2..6]) && error.contains("long"), "{error}");
        }
    }

    const PARTS: [&str; 24] = [
        "{{", "}}", "{{-", "-}}", " ", ".", ".Env", "$", "range", "if", "else", "end", "\"", "(", ")", "|",
        "len", "/*", "*/", ":=", ",", "7", "é", "`",
    ];

    proptest! {
        #[test]
        fn any_text_is_a_template_or_refused(
            parts in proptest::collection::vec(proptest::sample::select(PARTS.to_vec()), 0..20),
        ) {
            let _ = render(&parts.concat());
        }
    }
}
