//! Translates the hooks that run in a service's container: `post_start` and `pre_stop`.

use compose::Node;
use proto::model::LifecycleHook;

use super::{Result, is_set};

pub(super) fn in_container(service: &Node, key: &str) -> Result<Vec<LifecycleHook>> {
    let translate = |node: &Node| {
        if let Some(place) = ["image", "per_replica"].into_iter().find_map(|key| node.get(key)) {
            return Err(place.says("only a step of pre_start has this key"));
        }
        let hook = read(node);
        if hook.command.is_empty() { Err(node.says("a hook needs a command")) } else { Ok(hook) }
    };
    service.items(key).iter().map(translate).collect()
}

pub(super) fn read(node: &Node) -> LifecycleHook {
    LifecycleHook {
        command: node.texts_of("command"),
        env: node
            .pairs_of("environment")
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect(),
        dir: node.text_of("working_dir").unwrap_or_default().into(),
        user: node.text_of("user").unwrap_or_default().into(),
        privileged: is_set(node, "privileged"),
    }
}
