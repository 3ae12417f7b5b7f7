//! The options that say who reaches a service, and what it reaches.

use anyhow::{Result, ensure};
use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use proto::model::{Policy, PolicyRule, Route};
use proto::wire;
use settings::service::egress_rule;

use crate::input::list_changes::{change_by_key, change_list};
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Traffic {
    /// Serve the service over HTTPS on every node: HOST[/PATH]:PORT[,OPTION...]; an update replaces all routes. Options:
    /// tls=acme|acme-dns|internal|secret:NAME|default|passthrough|none, basic-auth=secret:NAME, forward-auth=URL,
    /// auth-header=NAME, auth-keep-method, allow=SUBNET, rate-limit=100/s, burst=N, max-body=SIZE, trust=SUBNET,
    /// trust-header=NAME, cors=ORIGIN, cors-methods=METHOD, cors-headers=NAME, cors-expose=NAME, cors-credentials,
    /// cors-max-age=10m, redirect=URL,
    /// redirect-status=308, request-header=NAME:VALUE, response-header=NAME:VALUE, hsts[=365d], hsts-subdomains,
    /// hsts-preload, compress, maintenance[=config:NAME], maintenance-allow=SUBNET, log, strip-prefix, sticky, weight=N,
    /// h2c, timeout=1m, idle-timeout=10m, task-tls[=config:CA|insecure], task-tls-name=NAME, proxy-protocol[=v1],
    /// http-port=PORT. The host * catches all other names
    #[arg(long, value_name = "ROUTE")]
    route: Vec<Route>,
    /// Let only these clients reach the service: SERVICE, stack=NAME, SUBNET, any or none, with an optional
    /// :PORT[-PORT][/udp]; an update replaces all rules
    #[arg(long, value_name = "RULE")]
    allow_from: Vec<PolicyRule>,
    /// Drop what --allow-from does not allow, or only count it [default: enforce]
    #[arg(long, value_name = "MODE", value_enum, ignore_case = true)]
    policy_mode: Option<Mode>,
    /// Let the service reach only these addresses outside: SUBNET, any or none, with an optional :PORT[-PORT][/udp]; an
    /// update replaces all rules
    #[arg(long, value_name = "RULE", value_parser = egress_rule)]
    allow_egress: Vec<PolicyRule>,
    /// Drop what --allow-egress does not allow, or only count it [default: enforce]
    #[arg(long, value_name = "MODE", value_enum, ignore_case = true)]
    egress_mode: Option<Mode>,
    /// Let the tasks reach the cloud's metadata service, which hands out their node's credentials
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    allow_metadata: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    Enforce,
    Audit,
}

impl Traffic {
    pub fn apply(&self, spec: &mut wire::ServiceSpec) -> Result<()> {
        if !self.route.is_empty() {
            spec.set_routes(&self.route);
        }
        set_policy(&mut spec.inbound, &self.allow_from, self.policy_mode)?;

        let task = spec.task.get_or_insert_default();
        task.allow_metadata = self.allow_metadata.unwrap_or(task.allow_metadata);
        set_policy(&mut task.egress, &self.allow_egress, self.egress_mode)
    }
}

#[derive(Debug, Args)]
pub struct TrafficChanges {
    /// Add a route, or replace the one with the same host name and path, including all its options
    #[arg(long, value_name = "ROUTE", conflicts_with = "route")]
    route_add: Vec<Route>,
    /// Remove a route
    #[arg(long, value_name = "HOST[/PATH]", value_parser = Route::parse_location, conflicts_with = "route")]
    route_rm: Vec<String>,
    /// Add an inbound rule
    #[arg(long, value_name = "RULE", conflicts_with = "allow_from")]
    allow_from_add: Vec<PolicyRule>,
    /// Remove an inbound rule
    #[arg(long, value_name = "RULE", conflicts_with = "allow_from")]
    allow_from_rm: Vec<PolicyRule>,
    /// Add an egress rule
    #[arg(long, value_name = "RULE", conflicts_with = "allow_egress", value_parser = egress_rule)]
    allow_egress_add: Vec<PolicyRule>,
    /// Remove an egress rule
    #[arg(long, value_name = "RULE", conflicts_with = "allow_egress", value_parser = egress_rule)]
    allow_egress_rm: Vec<PolicyRule>,
}

impl TrafficChanges {
    pub fn change(&self, spec: &mut wire::ServiceSpec) -> Result<()> {
        let mut routes = spec.read_routes()?;
        for removed in &self.route_rm {
            let count = routes.extract_if(.., |route| route.location() == *removed).count();
            ensure!(
                count > 0,
                "--route-rm {removed}: the service has no such route; \"swarmctl route ls\" lists them"
            );
        }
        change_by_key(&mut routes, self.route_add.iter().cloned(), Route::location);
        spec.set_routes(&routes);

        change_rules("--allow-from-rm", &mut spec.inbound, &self.allow_from_add, &self.allow_from_rm)?;
        change_rules(
            "--allow-egress-rm",
            &mut spec.task.get_or_insert_default().egress,
            &self.allow_egress_add,
            &self.allow_egress_rm,
        )
    }
}

fn set_policy(message: &mut Option<wire::Policy>, rules: &[PolicyRule], mode: Option<Mode>) -> Result<()> {
    let mut policy = Policy::try_from(message.take())?;
    if !rules.is_empty() {
        policy.rules = rules.to_vec();
    }
    if let Some(mode) = mode {
        policy.is_audit = mode == Mode::Audit;
    }

    *message = (&policy).into();
    Ok(())
}

fn change_rules(
    flag: &str,
    message: &mut Option<wire::Policy>,
    added: &[PolicyRule],
    removed: &[PolicyRule],
) -> Result<()> {
    if added.is_empty() && removed.is_empty() {
        return Ok(());
    }

    let mut policy = Policy::try_from(message.take())?;
    for rule in removed {
        ensure!(
            policy.rules.contains(rule),
            "{flag} {rule}: the service has no such rule; \"swarmctl service inspect --pretty\" lists them"
        );
    }
    change_list(&mut policy.rules, added, removed);
    *message = (&policy).into();

    if policy.rules.is_empty() {
        warn(format!(
            "{flag}: without any rule, the service is no longer restricted; the rule \"none\" allows nothing"
        ));
    }
    Ok(())
}
