//! Compares two answers: their status codes, and each field of dockerd's.
//!
//! Ids, times and paths differ between any two daemons. So most fields are compared by their kind, in which `null`, an empty
//! value and a missing field all differ. Settings are compared by their values, which covers the defaults.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::request::Request;

/// The fields that contain settings.
const SETTINGS: [&str; 6] = ["Config", "HostConfig", "Spec", "PreviousSpec", "ProcessConfig", "IPAM"];
/// The settings whose values each daemon chooses. `swarm` is part of the labels with a task's ids.
const CHOSEN: [&str; 10] = [
    "swarm",
    "Hostname",
    "Image",
    "Subnet",
    "Gateway",
    "Target",
    "SecretID",
    "ConfigID",
    "NetworkMode",
    "Env",
];
/// The fields that contain measurements. Only their names and types are compared.
const MEASURED: [&str; 6] = ["blkio_stats", "cpu_stats", "precpu_stats", "memory_stats", "Log", "Processes"];

pub struct Answer {
    status: u16,
    pub text: String,
    pub json: Value,
}

pub struct Difference {
    /// As the manual lists it: two status codes, or the path of a field.
    pub name: String,
    pub detail: String,
}

/// What each field holds, by a path such as `.Mounts.*.Name`. `*` stands for the items of a list, and for an id as a key.
type Fields = BTreeMap<String, BTreeSet<String>>;

impl Answer {
    pub fn parse(whole: &str) -> Self {
        let (head, text) = whole.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();

        let mut json: Value = serde_json::from_str(text).unwrap_or_default();
        // dockerd lists a health check among the execs if it happens to be running.
        if json["State"]["Health"].is_object() {
            json["ExecIDs"] = Value::Null;
        }
        Self { status, text: text.to_owned(), json }
    }

    fn fields(&self) -> Fields {
        let mut fields = Fields::new();
        let mut open = vec![(String::new(), &self.json)];

        while let Some((path, value)) = open.pop() {
            match value {
                Value::Array(items) => open.extend(items.iter().map(|item| (format!("{path}.*"), item))),
                Value::Object(members) => {
                    open.extend(members.iter().map(|(key, it)| (format!("{path}.{}", without_id(key)), it)));
                }
                _ => {}
            }
            let description = describe(&path, value);
            fields.entry(path).or_default().insert(description);
        }
        fields
    }
}

pub fn differences(request: &Request<'_>, theirs: &Answer, ours: &Answer) -> Vec<Difference> {
    let both = || format!("{:.300} → {:.300}", theirs.text.trim(), ours.text.trim());
    if theirs.status != ours.status {
        return vec![Difference { name: format!("{} → {}", theirs.status, ours.status), detail: both() }];
    }

    let is_said = |words: &str| theirs.text.contains(words) && ours.text.contains(words);
    let unsaid = request.words.iter().filter(|words| !is_said(words));
    let mut found =
        Vec::from_iter(unsaid.map(|words| Difference { name: format!("{words:?}"), detail: both() }));

    for pointer in &request.equal {
        let [wanted, given] = [theirs, ours].map(|answer| answer.json.pointer(pointer));
        if wanted.is_none() || wanted != given {
            found.push(Difference { name: (*pointer).into(), detail: format!("{wanted:?} → {given:?}") });
        }
    }

    // A stream of several messages is not one JSON value.
    if !theirs.json.is_null() || theirs.text.trim() == "null" {
        found.extend(differing_fields(&theirs.fields(), &ours.fields()));
    }
    found
}

/// Leaves out the fields within one that differs.
fn differing_fields(theirs: &Fields, ours: &Fields) -> Vec<Difference> {
    let mut paths = Vec::from_iter(theirs.keys().filter(|path| ours.get(*path) != theirs.get(*path)));
    paths.dedup_by(|inner, outer| inner.strip_prefix(*outer).is_some_and(|rest| rest.starts_with('.')));

    let difference = |path: &String| Difference {
        name: Some(path.trim_start_matches(['.', '*'])).filter(|it| !it.is_empty()).unwrap_or("*").into(),
        detail: format!("{:?} → {:?}", theirs[path], ours.get(path).cloned().unwrap_or_default()),
    };
    paths.into_iter().map(difference).collect()
}

fn describe(path: &str, value: &Value) -> String {
    let is_within = |names: &[&str]| path.split('.').any(|name| names.contains(&name));
    let is_setting = is_within(&SETTINGS) && !is_within(&CHOSEN);
    let is_measured = is_within(&MEASURED);

    let (kind, is_empty) = match value {
        Value::Null | Value::Bool(_) => return value.to_string(),
        Value::Number(number) if is_setting => return number.as_f64().unwrap().to_string(),
        Value::String(_) if is_setting => return value.to_string(),
        Value::Number(_) => ("number", false),
        Value::String(text) => ("text", text.is_empty()),
        Value::Array(items) => ("list", items.is_empty()),
        Value::Object(members) => ("object", members.is_empty()),
    };
    if is_empty && !is_measured { format!("empty {kind}") } else { kind.into() }
}

fn without_id(key: &str) -> &str {
    if key.len() == 64 && key.bytes().all(|digit| digit.is_ascii_hexdigit()) { "*" } else { key }
}
