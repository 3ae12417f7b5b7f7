//! Answers that `fixtures/record.sh` has recorded from dockerd 20.10. The script shows what they describe.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Reads the recorded objects of one kind.
pub fn recorded<T: DeserializeOwned>(kind: &str) -> Vec<T> {
    let path = format!("{}/src/import/fixtures/{kind}.jsonl", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub fn service(name: &str) -> Value {
    recorded::<Value>("services").into_iter().find(|service| service["Spec"]["Name"] == name).unwrap()
}

/// The recorded `shop_web`, plus settings of later Docker versions and two that no version has.
pub fn service_of_newer_docker() -> Value {
    let mut service = service("shop_web");
    service["Spec"]["Unknown"] = json!({ "Zero": 0, "Nothing": null, "Text": "a" });

    let container = &mut service["Spec"]["TaskTemplate"]["ContainerSpec"];
    container["OomScoreAdj"] = json!(-500);
    container["Privileges"]["NoNewPrivileges"] = json!(true);
    container["Healthcheck"]["StartInterval"] = json!(2_000_000_000);
    container["Mounts"][0]["BindOptions"]["CreateMountpoint"] = json!(true);
    container["Mounts"][1]["VolumeOptions"]["Subpath"] = json!("photos");
    container["Mounts"][1]["VolumeOptions"]["Unknown"] = json!(1);
    service
}
