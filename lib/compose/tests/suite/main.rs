//! Tests of the loader on files in memory. The stories in `e2e` compare the loader with Docker Compose.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

mod diagnostics;
mod discovery;
mod limits;
mod profiles;
mod properties;
mod secrets;

use std::collections::BTreeMap;

use compose::Options;
use serde_json::Value;

struct Loaded {
    project: Result<Value, String>,
    warnings: Vec<String>,
}

fn options() -> Options {
    Options { working_directory: "/shop".into(), ..Options::default() }
}

fn load_with(options: &Options, files: &[(&str, &str)]) -> Loaded {
    let mut warnings = Vec::new();
    let files = BTreeMap::from_iter(files.iter().copied());
    let project = compose::load(options, &files, &mut |warning| warnings.push(warning.to_string()));
    Loaded { project: project.map(|project| project.to_json()).map_err(|error| error.to_string()), warnings }
}

fn load(compose_file: &str) -> Loaded {
    load_with(&options(), &[("/shop/compose.yaml", compose_file)])
}

/// A file with the one service `web`, whose further keys start in line 4.
fn web(keys: &str) -> String {
    format!("services:\n  web:\n    image: nginx\n    {}\n", keys.replace('\n', "\n    "))
}
