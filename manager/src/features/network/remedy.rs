//! Words the remedies that differ for the services of a stack, which can be stopped and have a stack file.

use proto::model::{PolicyRule, Service};

/// The command that starts the service, if `stack stop` has stopped it.
pub(super) fn start_command(service: &Service) -> Option<String> {
    if !service.is_stopped() {
        return None;
    }
    let stack = service.member_of()?;
    Some(format!("swarmctl stack start --stack {stack} {}", name_in_file(stack, service.name())))
}

pub(super) fn no_ready_task(service: &Service) -> String {
    match start_command(service) {
        Some(command) => format!("the service is stopped; start it: `{command}`"),
        None => format!("see `swarmctl service ps {}`", service.name()),
    }
}

/// `setting` is `allow-from` or `allow-egress`.
pub(super) fn missing_rule(service: &str, stack: Option<&str>, setting: &str, rule: &PolicyRule) -> String {
    let command = format!("swarmctl service update --{setting}-add {rule} {service}");
    let Some(stack) = stack else { return format!("add one: `{command}`") };

    let name = name_in_file(stack, service);
    format!(
        "in the file of stack {stack}, add \"{rule}\" to services.{name}.x-swarmd.{setting} (or to the label \
         swarmd.{setting}, if the file uses it), and deploy; `{command}` lasts only until the next deploy"
    )
}

fn name_in_file<'a>(stack: &str, service: &'a str) -> &'a str {
    service.strip_prefix(&format!("{stack}_")).unwrap_or(service)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use proto::model::{Annotations, STACK_LABEL, Selector};

    use super::*;
    use crate::fixtures;

    #[test]
    fn a_stopped_service_needs_stack_start() {
        let mut service = fixtures::service(1, &[]);
        let labels = [(STACK_LABEL.into(), "shop".into())].into();
        Arc::make_mut(&mut service.spec).annotations = Annotations { name: "shop_web".into(), labels };
        assert_eq!(no_ready_task(&service), "see `swarmctl service ps shop_web`");

        service.stopped_at = Some(SystemTime::UNIX_EPOCH);
        assert!(no_ready_task(&service).ends_with("`swarmctl stack start --stack shop web`"));
    }

    #[test]
    fn a_rule_for_a_stack_belongs_in_its_file() {
        let rule = PolicyRule { peer: Selector::Subnet("192.0.2.0/24".parse().unwrap()), ports: None };
        for setting in ["allow-from", "allow-egress"] {
            let command = format!("`swarmctl service update --{setting}-add 192.0.2.0/24 shop_db`");
            assert_eq!(missing_rule("shop_db", None, setting, &rule), format!("add one: {command}"));

            let remedy = missing_rule("shop_db", Some("shop"), setting, &rule);
            assert!(
                remedy.contains(&format!("\"192.0.2.0/24\" to services.db.x-swarmd.{setting}")),
                "{remedy}"
            );
            assert!(remedy.contains(&command), "{remedy}");
        }
    }
}
