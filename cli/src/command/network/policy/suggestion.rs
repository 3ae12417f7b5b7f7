//! Words the rules that allow the recorded flows.
//!
//! A service of a stack gets a label for its file, because the next deploy would undo a command. The labels are
//! comments, so that the output stays a shell script.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use proto::model::setting_labels::ALLOW_FROM;
use proto::model::{Annotations, PolicyRule, Selector, address_or_subnet};
use proto::network::Flow;
use swarm_client::shell_word;

#[derive(Default)]
pub struct Suggestion {
    pub lines: Vec<String>,
    pub warnings: Vec<String>,
}

pub fn of(services: &[&Annotations], flows: &[Flow]) -> Suggestion {
    let mut suggestion = Suggestion::default();
    let mut stacks = BTreeMap::<_, Vec<_>>::new();

    for service in services {
        let name = &service.name;
        let rules = rules_for(name, flows);
        suggestion.warnings.extend(about_addresses(name, &rules));

        let rules = Vec::from_iter(rules.iter().map(ToString::to_string));
        match service.stack() {
            Some(stack) => stacks.entry(stack).or_default().extend(label(stack, name, &rules)),
            None => suggestion.lines.push(command(name, &rules)),
        }
    }

    for (stack, lines) in stacks {
        // The name comes from a label, which may contain a line break.
        let stack = stack.escape_debug();
        suggestion.lines.push(format!("# Add to the file of stack {stack}:"));
        suggestion.lines.push("# services:".into());
        suggestion.lines.extend(lines.iter().map(|line| format!("#   {line}")));
        suggestion
            .lines
            .push("# If a service has allow-from under x-swarmd, put its rules there instead.".into());
        suggestion.warnings.push(format!(
            "no command sets the rules of stack {stack}, since a deploy would remove them: add the labels to its \
             file, and deploy it"
        ));
    }
    suggestion
}

fn rules_for(service: &str, flows: &[Flow]) -> BTreeSet<PolicyRule> {
    let mut rules = BTreeSet::from_iter(flows.iter().filter(|flow| flow.destination == service).map(rule));
    if rules.is_empty() {
        rules.insert(PolicyRule { peer: Selector::None, ports: None });
    }
    rules
}

/// A pair that has used very many ports gets all of them.
fn rule(flow: &Flow) -> PolicyRule {
    let peer = match flow.source.parse::<IpAddr>() {
        Ok(address) => Selector::Subnet(address.into()),
        Err(_) => Selector::Service(flow.source.clone()),
    };
    PolicyRule { peer, ports: flow.port.parse().ok() }
}

fn command(service: &str, rules: &[String]) -> String {
    let flags = String::from_iter(rules.iter().map(|rule| format!(" --allow-from {}", shell_word(rule))));
    format!("swarmctl service update{flags} {service}")
}

/// The rules have full names, which both clients understand.
fn label(stack: &str, service: &str, rules: &[String]) -> [String; 4] {
    let key = service.strip_prefix(&format!("{stack}_")).unwrap_or(service);
    [
        format!("{key}:"),
        "  deploy:".into(),
        "    labels:".into(),
        format!("      {ALLOW_FROM}: {:?}", rules.join(" ")),
    ]
}

fn about_addresses(service: &str, rules: &BTreeSet<PolicyRule>) -> BTreeSet<String> {
    let warning = |rule: &PolicyRule| {
        let Selector::Subnet(net) = &rule.peer else { return None };
        let address = address_or_subnet(net);
        let flag = if net.addr().is_ipv4() { "--ip" } else { "--ip6" };
        Some(format!(
            "a rule of {service} names the address {address}, which a container loses when it restarts: run the \
             container with {flag} {address}, or make it a service"
        ))
    };
    rules.iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use proto::model::STACK_LABEL;

    use super::*;

    fn flow(source: &str, destination: &str) -> Flow {
        Flow {
            source: source.into(),
            destination: destination.into(),
            port: "80/tcp".into(),
            ..Flow::default()
        }
    }

    #[test]
    fn a_service_of_a_stack_gets_a_label_instead_of_a_command() {
        let db = Annotations { name: "shop_db".into(), labels: [(STACK_LABEL.into(), "shop".into())].into() };
        let web = Annotations { name: "web".into(), ..Annotations::default() };

        let suggestion = of(&[&db, &web], &[flow("shop_api", "shop_db"), flow("web", "shop_db")]);

        let expected = [
            "swarmctl service update --allow-from none web",
            "# Add to the file of stack shop:",
            "# services:",
            "#   db:",
            "#     deploy:",
            "#       labels:",
            "#         swarmd.allow-from: \"shop_api:80 web:80\"",
            "# If a service has allow-from under x-swarmd, put its rules there instead.",
        ];
        assert_eq!(suggestion.lines, expected);
        assert!(suggestion.warnings.concat().contains("add the labels to its file"));
    }

    #[test]
    fn a_rule_for_a_container_comes_with_a_warning() {
        let db = Annotations { name: "db".into(), ..Annotations::default() };

        let suggestion = of(&[&db], &[flow("10.0.9.7", "db")]);

        assert_eq!(suggestion.lines, ["swarmctl service update --allow-from 10.0.9.7:80 db"]);
        assert!(suggestion.warnings.concat().contains("with --ip 10.0.9.7"));
    }
}
