//! Prints answers as tables or text, as JSON, or through a template.
//!
//! Tables and text are for people, so the control characters of their values are escaped. JSON and templates without
//! `table` are for programs, and have the exact values.

use std::io::{self, Write};

use anyhow::{Result, bail, ensure};
use clap::Args;
use comfy_table::Table;
use docker_json::answer::{OMITTED_IF_EMPTY, to_value};
use proto::printable;
use serde::Serialize;
use serde_json::Value;

use go_template::{Template, text};

use super::pretty::Page;
use super::warning::warn;

// Output options of commands that list objects.
#[derive(Debug, Args)]
pub struct ListFormat {
    /// Output format: table, json (one object per line) or a template such as "{{.ID}}"; "table {{.ID}}"
    /// prints column titles, too
    #[arg(long, default_value = "table", value_name = "FORMAT")]
    format: String,
    /// Only print ids
    #[arg(short, long)]
    quiet: bool,
}

// Output options of the `inspect` commands.
#[derive(Debug, Args)]
pub struct InspectFormat {
    /// Output format: json or a template such as "{{.ID}}"
    #[arg(short, long, default_value = "json", value_name = "FORMAT")]
    format: String,
}

// Output options of the `inspect` commands that can also print a page for people.
#[derive(Debug, Args)]
pub struct PrettyFormat {
    #[command(flatten)]
    inspect: InspectFormat,
    /// Print human-readable text instead of JSON
    #[arg(long)]
    pretty: bool,
}

// Output options of commands that print text, such as `info`.
#[derive(Debug, Args)]
pub struct TextFormat {
    /// Output format: json, or a template with the fields of the JSON object [default: text]
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

/// A column: its title in the table and its field in the JSON object.
pub type Column = (&'static str, &'static str);

impl ListFormat {
    /// The format of a command that has no `--quiet`.
    pub fn new(format: &str) -> Self {
        Self { format: format.into(), quiet: false }
    }

    pub const fn is_quiet(&self) -> bool {
        self.quiet
    }

    /// Lets `--quiet` count before `--format`, as Docker does for containers only.
    pub fn prefer_quiet(&mut self) {
        if self.quiet && self.format != "table" {
            warn("--format is ignored, since --quiet is given");
            self.format = "table".into();
        }
    }

    /// Returns whether the output is the usual table, in which long values are shortened.
    pub fn is_table(&self) -> bool {
        self.format == "table" && !self.quiet
    }

    /// Prints `rows`, which are JSON objects. The table has only `columns`, the first of which is the id.
    /// JSON and templates have all fields.
    pub fn print(&self, columns: &[Column], rows: &[Value]) -> Result<()> {
        self.print_with_id(columns.first().map_or("ID", |(_, name)| name), columns, rows)
    }

    /// Like `print`, where `id` is the field that `--quiet` prints.
    pub fn print_with_id(&self, id: &str, columns: &[Column], rows: &[Value]) -> Result<()> {
        let mut out = io::stdout().lock();
        match self.format.as_str() {
            "table" if self.quiet => rows.iter().try_for_each(|row| writeln!(out, "{}", text(&row[id])))?,
            "table" => writeln!(out, "{}", table(columns, rows).trim_fmt())?,
            "json" => rows.iter().try_for_each(|row| print_json(&mut out, &row.to_string()))?,
            text => match text.strip_prefix("table ") {
                Some(text) => {
                    writeln!(out, "{}", templated_table(&template(text)?, columns, rows)?.trim_fmt())?;
                }
                None => print_each(&mut out, text, rows)?,
            },
        }
        Ok(())
    }
}

impl TextFormat {
    /// Prints `lines`, or `object` as JSON or through the template.
    pub fn print(&self, lines: &[String], object: &Value) -> Result<()> {
        let mut out = io::stdout().lock();
        match self.format.as_deref() {
            None => lines.iter().try_for_each(|line| writeln!(out, "{}", printable::line(line)))?,
            Some("json") => print_json(&mut out, &object.to_string())?,
            Some(text) => print_each(&mut out, text, std::slice::from_ref(object))?,
        }
        Ok(())
    }
}

impl PrettyFormat {
    /// Docker also takes `--format pretty`.
    pub fn is_pretty(&self) -> bool {
        self.pretty || self.inspect.format == "pretty"
    }

    pub fn print<T, A: Serialize>(
        &self,
        objects: &[T],
        json: fn(&T) -> A,
        page: impl Fn(&T) -> Page,
    ) -> Result<()> {
        if !self.is_pretty() {
            return self.inspect.print(&Vec::from_iter(objects.iter().map(json)));
        }
        let format = self.inspect.format.as_str();
        ensure!(
            matches!(format, "json" | "pretty"),
            "--pretty conflicts with --format {format:?}: give one of them"
        );
        let pages = Vec::from_iter(objects.iter().map(|object| page(object).into_text()));
        Ok(io::stdout().write_all(pages.join("\n").as_bytes())?)
    }
}

impl InspectFormat {
    /// Prints `objects` as one JSON array, or each through the template.
    pub fn print(&self, objects: &[impl Serialize]) -> Result<()> {
        let objects = &Vec::from_iter(objects.iter().map(to_value));
        let mut out = io::stdout().lock();
        if self.format == "json" {
            return Ok(print_json(&mut out, &serde_json::to_string_pretty(objects)?)?);
        }
        print_each(&mut out, &self.format, objects)
    }
}

pub fn print_json(out: &mut impl Write, json: &str) -> io::Result<()> {
    writeln!(out, "{}", printable::json(json))
}

/// Prints each object through the template `text`.
fn print_each(out: &mut impl Write, text: &str, objects: &[Value]) -> Result<()> {
    let template = template(text)?;
    for object in objects {
        writeln!(out, "{}", template.render(object)?)?;
    }
    Ok(())
}

/// Parses a template. Text without a placeholder is probably a format that does not exist.
pub fn template(text: &str) -> Result<Template> {
    let template = Template::parse(text)?.with_optional_fields(&OMITTED_IF_EMPTY);
    if template.is_plain_text() && !text.is_empty() {
        bail!("--format {text:?}: expected json, table or a template such as {{{{.ID}}}}");
    }
    Ok(template)
}

fn table(columns: &[Column], rows: &[Value]) -> Table {
    let titles = columns.iter().map(|(title, _)| (*title).to_owned());
    aligned_table(titles, rows.iter().map(|row| columns.iter().map(|(_, name)| text(&row[*name])).collect()))
}

/// Makes a column of each part of `template` between tabs. Its title is that of the fields in it.
fn templated_table(template: &Template, columns: &[Column], rows: &[Value]) -> Result<Table> {
    let cells = |rendered: String| -> Vec<String> { rendered.split('\t').map(str::to_owned).collect() };
    let title = |name: &str| {
        let known = columns.iter().find(|(_, column)| *column == name);
        known.map_or_else(|| name.to_uppercase(), |(title, _)| (*title).to_owned())
    };
    let rows =
        rows.iter().map(|row| template.render(&escaped(row)).map(cells)).collect::<Result<Vec<_>>>()?;
    Ok(align(cells(template.titles(title)), rows))
}

/// Escapes all strings in `value`, so that only the template makes columns and lines.
fn escaped(value: &Value) -> Value {
    match value {
        Value::String(text) => printable::cell(text).into(),
        Value::Array(items) => items.iter().map(escaped).collect(),
        Value::Object(members) => {
            members.iter().map(|(name, value)| (printable::cell(name), escaped(value))).collect()
        }
        other => other.clone(),
    }
}

pub fn aligned_table(
    titles: impl IntoIterator<Item = String>,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> Table {
    let escape = |cell: String| printable::cell(&cell).into_owned();
    align(titles.into_iter().map(escape), rows.into_iter().map(|row| row.into_iter().map(escape).collect()))
}

fn align(titles: impl IntoIterator<Item = String>, rows: impl IntoIterator<Item = Vec<String>>) -> Table {
    let mut table = Table::new();
    table.load_preset(comfy_table::presets::NOTHING);
    table.set_header(titles);
    table.add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
    }
    table
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_template_chooses_the_columns_of_a_table() {
        let rows = [
            json!({"ID": "abc", "Name": "web", "Replicas": "1/1"}),
            json!({"ID": "d", "Name": "x", "Replicas": "2/2"}),
        ];
        let table = |text: &str, rows: &[Value]| {
            templated_table(&template(text).unwrap(), &[("SERVICE ID", "ID")], rows).unwrap()
        };
        let chosen = table(r"{{.Name}}\t{{.Replicas}} of {{.ID}}", &rows);
        let lines: Vec<String> = chosen.lines().map(|line| line.trim_end().to_owned()).collect();
        assert_eq!(lines, ["NAME   REPLICAS of SERVICE ID", "web    1/1 of abc", "x      2/2 of d"]);
        let conditional = table(r"{{if .Name}}{{upper .Name}}{{end}}\t{{len .ID}}", &rows).to_string();
        assert!(conditional.starts_with("NAME   SERVICE ID"), "{conditional}");
        assert_eq!(table("{{.Internal}}", &[]).to_string().trim(), "INTERNAL");
    }

    #[test]
    fn a_template_picks_fields() {
        let object = json!({"ID": "abc", "Spec": {"Name": "web", "Labels": {"a": "b"}}});
        let render = |text: &str, object: &Value| template(text)?.render(object);
        assert_eq!(render("{{.ID}} {{ .Spec.Name }}!", &object).unwrap(), "abc web!");
        assert_eq!(render("{{json .Spec.Labels}}", &object).unwrap(), r#"{"a":"b"}"#);
        assert_eq!(render(r"{{.ID}}\t-\n", &object).unwrap(), "abc\t-\n");
        for wrong in ["{{.Nope}}", "{{.ID", "plain", "{{ID}}"] {
            assert!(render(wrong, &object).is_err(), "{wrong}");
        }
    }

    #[test]
    fn values_add_no_lines_or_columns_to_a_table() {
        let (columns, rows) = ([("NAME", "Name")], [json!({"Name": "a\tb\nFORGED\x1b[2J"})]);
        let templated = templated_table(&template("{{.Name}}").unwrap(), &columns, &rows).unwrap();
        for table in [table(&columns, &rows), templated] {
            assert_eq!(table.trim_fmt(), "NAME\na\\tb\\nFORGED\\u{1b}[2J");
        }
    }
}
