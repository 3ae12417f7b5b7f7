//! The settings of networks. Only the rollouts of a stack change them, and every other way keeps them.

use serde_json::{Value, json};

use super::rows::{Spelling, State};
use crate::stacks::Project;

/// `fixed` always has all settings, `changing` has a policy in [`State::Set`], and `manual` gets one by hand.
pub fn add_to(project: &mut Value, state: State, spelling: Spelling) {
    let key = match spelling {
        Spelling::Section => "x-swarmd",
        Spelling::Labels => "driver_opts",
    };
    let changing = match state {
        State::Basic => json!({}),
        State::Set => json!({ key: { "policy": "deny" } }),
    };

    project["services"]["rebalance"]["networks"] = json!(["fixed", "changing", "manual"]);
    project["networks"] = json!({
        "fixed": { key: { "policy": "audit", "multicast": "true" } },
        "changing": changing,
        "manual": {},
    });
}

pub fn check(shop: &Project<'_>, state: State) -> Result<(), String> {
    let networks =
        shop.sh("swarmctl network inspect --format json shop_fixed shop_changing shop_manual").objects();
    let policies =
        Vec::from_iter(networks.iter().map(|it| it["Options"]["policy"].as_str().unwrap_or("allow")));
    let multicast = &networks[0]["Options"]["multicast"];

    let changing = if state == State::Set { "deny" } else { "allow" };
    if policies != ["audit", changing, "deny"] || multicast != "true" {
        return Err(format!("the policies are {policies:?}, and multicast is {multicast}"));
    }
    Ok(())
}

/// `states` are those that the network `changing` has passed through.
pub fn check_warning(output: &str, states: &[State]) -> Result<(), String> {
    let is_removed = states.windows(2).any(|pair| pair == [State::Set, State::Basic]);
    if output.contains("network shop_changing loses a protection") != is_removed {
        return Err(format!("a warning is wrong or missing: {output:?}"));
    }
    Ok(())
}

pub fn assert_multicast_cannot_change(shop: &Project<'_>) {
    shop.sh("jq 'del(.networks.fixed[].multicast)' compose.yaml >other.yaml
             swarmctl stack deploy -c other.yaml shop")
        .fails("the network exists with other settings");
}
