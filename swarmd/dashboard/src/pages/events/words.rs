//! Says in plain words what the attributes of an event mean.

use proto::local::Event;
use swarm_client::image_name::without_digest;

use crate::parts::sentence;

/// Attributes whose names are not words.
const WORDS: [(&str, &str); 3] =
    [("desiredstate", "desired state"), ("desiredrole", "desired role"), ("jobstate", "job")];

pub fn describe(event: &Event) -> String {
    let Event { action, attributes, .. } = event;
    let what = match &changes(event)[..] {
        [] => format!("{action}d"),
        changes => changes.join("; "),
    };

    match attributes.get("autoscale").or(attributes.get("error")) {
        Some(cause) => sentence(&format!("{what}: {cause}")),
        None => sentence(&what),
    }
}

pub fn changes(Event { attributes, .. }: &Event) -> Vec<String> {
    let settings = attributes.get("changed").map(|settings| match settings.as_str() {
        "forced restart" => "restarted".into(),
        _ => format!("changed {settings}"),
    });
    let values = attributes.iter().filter_map(|(key, new)| {
        let key = key.strip_suffix(".new")?;
        Some(change(key, attributes.get(&format!("{key}.old")).map(String::as_str), new))
    });
    settings.into_iter().chain(values).collect()
}

fn change(key: &str, old: Option<&str>, new: &str) -> String {
    let word = WORDS.iter().find(|(name, _)| *name == key).map_or(key, |(_, word)| word);

    match (key, old.map(without_digest), without_digest(new)) {
        ("updatestate", _, state) => rollout(state).into(),
        ("jobiteration", _, run) => format!("run {run} began"),
        ("replicas", Some(old), new) => format!("scaled from {old} to {new}"),
        ("image", Some(old), new) if old == new => format!("changed to another build of {new}"),
        ("image", Some(old), new) => format!("changed the image from {old} to {new}"),
        (_, Some(old), new) => format!("{word} {old} → {new}"),
        (_, None, new) => format!("{word} {new}"),
    }
}

fn rollout(state: &str) -> &str {
    match state {
        "updating" => "the update began",
        "paused" => "the update paused",
        "completed" => "the update finished",
        "rollback_started" => "the rollback began",
        "rollback_paused" => "the rollback paused",
        "rollback_completed" => "the rollback finished",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_become_a_sentence() {
        for (attributes, expected) in [
            ("updatestate.old=rollback_started updatestate.new=rollback_completed", "The rollback finished"),
            ("changed=routes updatestate.new=updating", "Changed routes; the update began"),
            ("replicas.old=1 replicas.new=3 autoscale=cpu", "Scaled from 1 to 3: cpu"),
            ("image.old=web:1@sha256:a image.new=web:1@sha256:b", "Changed to another build of web:1"),
            ("desiredrole.old=worker desiredrole.new=manager", "Desired role worker → manager"),
            ("name=web", "Updated"),
        ] {
            let pairs = attributes.split(' ').map(|pair| pair.split_once('=').unwrap());
            let attributes = pairs.map(|(key, value)| (key.into(), value.into())).collect();
            assert_eq!(
                describe(&Event { action: "update".into(), attributes, ..Event::default() }),
                expected
            );
        }
    }
}
