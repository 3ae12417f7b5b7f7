//! Turns the parameters of a build into the flags that `docker build` and `buildah build` have in common.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use serde_json::Value;
use translate::Build;

pub fn of(build: &Build, default_platform: Option<&str>) -> Result<Vec<String>> {
    let mut platform = default_platform;
    let mut flags = Vec::new();

    for (name, value) in &build.parameters {
        match *name {
            "buildargs" => flags.extend(pairs("build-arg", value)?),
            "labels" => flags.extend(pairs("label", value)?),
            "ulimits" => flags.extend(serde_json::from_str::<Vec<Value>>(value)?.iter().map(ulimit)),
            "target" => flags.push(format!("--target={value}")),
            "networkmode" => flags.push(format!("--network={value}")),
            "nocache" => flags.push("--no-cache".into()),
            "shmsize" => flags.push(format!("--shm-size={value}")),
            "t" => flags.push(format!("--tag={value}")),
            "extrahosts" => flags.push(format!("--add-host={}", value.replacen('=', ":", 1))),
            "platform" => platform = Some(value),
            // The tools differ in these.
            "pull" | "cachefrom" => {}
            other => bail!("the build parameter {other} has no flag"),
        }
    }

    flags.extend(platform.map(|platform| format!("--platform={platform}")));
    Ok(flags)
}

fn pairs(flag: &str, json: &str) -> Result<Vec<String>> {
    let pairs: BTreeMap<String, String> = serde_json::from_str(json)?;
    Ok(pairs.iter().map(|(name, value)| format!("--{flag}={name}={value}")).collect())
}

fn ulimit(limit: &Value) -> String {
    format!("--ulimit={}={}:{}", limit["Name"].as_str().unwrap_or_default(), limit["Soft"], limit["Hard"])
}
