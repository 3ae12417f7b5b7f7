//! Records what a release shows, and finds what today's output lacks of that.
//!
//! Today's output may have more fields and more rows, in any order.

use std::fs;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Release;
use super::site::{FOLDER, Site};

const FILE: &str = "shown.jsonl";

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// A snapshot has it too.
    Swarm,
    /// It depends on the nodes and their own files.
    Nodes,
}

#[derive(Serialize, Deserialize)]
pub struct Shown {
    pub scope: Scope,
    pub command: String,
    /// Its JSON values, or else its lines.
    pub output: Vec<Value>,
}

impl Shown {
    /// `question` is a scope and a command.
    pub fn ask(site: &Site<'_>, question: &str) -> Self {
        let (scope, command) = question.split_once(' ').unwrap();
        let output = parse(&site.sh(site.lab.host(1), command).ok());
        assert!(!output.is_empty(), "{command} shows nothing");
        Self { scope: serde_json::from_value(scope.into()).unwrap(), command: command.into(), output }
    }

    pub fn save(release: Release, all: &[Self]) {
        let lines = Vec::from_iter(all.iter().map(|shown| serde_json::to_string(shown).unwrap()));
        fs::write(release.file(FILE), lines.join("\n") + "\n").unwrap();
    }

    pub fn load(release: Release) -> Vec<Self> {
        let text = fs::read_to_string(release.file(FILE)).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Runs the command again, and describes each value that it no longer shows.
    pub fn lost(&self, site: &Site<'_>) -> Vec<String> {
        let output = site.sh(site.lab.host(1), &self.command);
        if !output.succeeded() {
            return vec![output.stderr];
        }

        // Each line has the start of a command, and the ends of the paths that change in its output.
        let rules = fs::read_to_string(format!("{FOLDER}/changing.txt")).unwrap();
        let rules =
            rules.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(": "));
        let rules = rules.filter(|(start, _)| self.command.starts_with(start));
        let changing = Vec::from_iter(rules.flat_map(|(_, paths)| paths.split(' ')));

        losses("", &self.output.clone().into(), &parse(&output.stdout).into(), &changing)
    }
}

fn parse(text: &str) -> Vec<Value> {
    let values = serde_json::Deserializer::from_str(text).into_iter().collect::<Result<_, _>>();
    values.unwrap_or_else(|_| text.lines().map(Value::from).collect())
}

fn losses(path: &str, earlier: &Value, today: &Value, changing: &[&str]) -> Vec<String> {
    if changing.iter().any(|end| path.ends_with(end)) {
        return Vec::new();
    }

    match (earlier, today) {
        (Value::Object(fields), Value::Object(_) | Value::Null) => {
            let of_field = |(key, value): (&String, &Value)| {
                losses(&format!("{path}.{key}"), value, &today[key], changing)
            };
            fields.iter().flat_map(of_field).collect()
        }
        (Value::Array(rows), Value::Array(candidates)) => {
            // Each of today's rows stands for one earlier row at most.
            let mut candidates = Vec::from_iter(candidates);
            let mut all = Vec::new();
            for row in rows {
                let compared = candidates.iter().map(|candidate| losses(path, row, candidate, changing));
                match compared.enumerate().min_by_key(|(_, lost)| lost.len()) {
                    Some((index, lost)) => {
                        candidates.remove(index);
                        all.extend(lost);
                    }
                    None => all.push(format!("{path} lacks {row}")),
                }
            }
            all
        }
        _ if earlier == today || is_blank(earlier) && is_blank(today) => Vec::new(),
        _ => vec![format!("{path} was {earlier}, and is {today}")],
    }
}

/// A release may have printed an empty field that another one leaves out.
fn is_blank(value: &Value) -> bool {
    [json!(null), json!(""), json!([]), json!({}), json!(0), json!(false)].contains(value)
}

#[test]
fn a_lost_or_changed_value_is_found_and_an_added_one_is_not() {
    let earlier = json!([{ "Name": "a", "Spec": { "Env": ["X=1"] }, "Age": 1 }, { "Name": "b" }]);
    let lost = |today| losses("", &earlier, &today, &[".Age"]);

    let grown = json!([{ "Name": "b" }, { "Name": "a", "Spec": { "Env": ["Y=2", "X=1"] }, "New": 1 }, { "Name": "c" }]);
    assert_eq!(lost(grown), [""; 0]);
    assert_eq!(lost(json!([earlier[0]])), [r#" lacks {"Name":"b"}"#]);
    assert_eq!(lost(json!([{ "Name": "a" }, { "Name": "b" }])), [r#".Spec.Env was ["X=1"], and is null"#]);
}
