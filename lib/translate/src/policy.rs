//! Gives the services in inbound rules their names in the swarm. Names that the project does not have stay as they are.

use std::collections::BTreeMap;

use docker_json::labels::split_rules;
use proto::model::setting_labels::ALLOW_FROM;
use proto::model::{PolicyRule, Selector};

use super::Context;

pub(super) fn translate(context: &Context<'_>, labels: &mut BTreeMap<String, String>) {
    let Some(list) = labels.get_mut(ALLOW_FROM) else { return };
    let with_full_name = |text: &str| {
        let PolicyRule { peer: Selector::Service(name), ports } = text.parse().ok()? else { return None };
        let (key, _) = context.root().entries("services").find(|(key, _)| key.eq_ignore_ascii_case(&name))?;
        Some(PolicyRule { peer: Selector::Service(context.service_name(key)), ports }.to_string())
    };
    *list = Vec::from_iter(split_rules(list).into_iter().map(|text| with_full_name(&text).unwrap_or(text)))
        .join(" ");
}
