//! Crosses each of swarmd's own settings with each way to change a service. The setting is kept, changed as
//! asked, or refused, and the exit code, the warnings and the audit log say so.

mod networks;
mod released_clients;
mod rows;
mod ways;

use e2e::{Lab, Output, TIMEOUT, wait};
use proto::model::setting_labels::PREFIX;
use serde_json::Value;

use self::Verdict::{Changed, Kept, Overwritten, Refused, TakenBack};
use self::rows::Spelling::{Labels, Section};
use self::rows::State::{self, Basic, Set};
use self::rows::{Kind, ROWS, Row};
use self::ways::{DOCKER, SWARMCTL, Way};
use super::Project;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Changed,
    /// It is changed, and named as a change by hand.
    Overwritten,
    Kept,
    Refused,
    TakenBack,
}

/// Each step begins where the one before has ended, and leaves the settings in this state.
const STEPS: &[(Way, Verdict, State)] = &[
    (Way::Flag, Changed, Set),
    (Way::Rollback(SWARMCTL), Changed, Basic),
    (Way::Label(DOCKER), Changed, Set),
    (Way::Rollback(DOCKER), Changed, Basic),
    (Way::DashboardRollback, Changed, Set),
    (Way::Deploy(Basic, Section), Overwritten, Basic),
    (Way::Label(SWARMCTL), Refused, Basic),
    (Way::Deploy(Set, Section), Changed, Set),
    (Way::DashboardStackRollback, Changed, Basic),
    (Way::FailedAtomicDeploy(Set), TakenBack, Basic),
    (Way::Flag, Changed, Set),
    (Way::FailedAtomicDeploy(Basic), TakenBack, Set),
    (Way::MisspelledLabel, Refused, Set),
    (Way::OtherUpdate(SWARMCTL), Kept, Set),
    (Way::OtherUpdate(DOCKER), Kept, Set),
    (Way::DashboardImage, Kept, Set),
    (Way::DashboardRestart, Kept, Set),
    (Way::DashboardScale, Kept, Set),
    (Way::Scale(SWARMCTL), Kept, Set),
    (Way::Scale(DOCKER), Kept, Set),
    (Way::DockerDeploy(Basic), Changed, Basic),
    (Way::DockerDeploy(Set), Changed, Set),
    (Way::Restore, Kept, Set),
    (Way::StackRollback, Changed, Basic),
    (Way::Deploy(Set, Labels), Changed, Set),
];

#[test]
fn every_setting_has_a_row() {
    for label in ::settings::labels::OF_SERVICE.iter() {
        assert!(ROWS.iter().any(|row| label.strip_prefix(PREFIX) == Some(row.name)), "{label}");
    }
}

#[test]
fn every_way_keeps_changes_or_refuses_every_setting() {
    let lab = Lab::swarm("settings", 1, 0);
    lab.publish_web("second", "2");
    let shop = Project::new(&lab, "shop", "\n");
    shop.sh("swarmctl swarm update --allow-privileged --allow-devices
             echo 1 | swarmctl secret create key -
             echo 1 | swarmctl config create site -
             swarmctl dashboard
             swarmctl token create --role admin >token")
        .ok();
    Way::Deploy(Basic, Section).take(&shop, &[]).remove(0).ok();
    shop.sh("swarmctl network policy default shop_manual deny").ok();

    let mut services = inspect(&shop);
    let mut of_networks = Basic;
    let mut faults = Vec::new();
    for &(way, verdict, state) in STEPS {
        let known_entries = audit(&shop).len();
        let outputs = way.take(&shop, &services);
        let entries = new_entries(&shop, known_entries, verdict);
        services = inspect(&shop);

        let states = way.network_states(of_networks);
        [.., of_networks] = states;
        let warned = networks::check_warning(&outputs[0].stdout, &states);
        if let Err(fault) = networks::check(&shop, of_networks).and(warned) {
            eprintln!("{way:?}, networks: {fault}");
            faults.push((way, "networks"));
        }

        let cases = ROWS.iter().zip(&services).zip(&outputs);
        for ((row, service), output) in cases.filter(|((row, _), _)| way.applies_to(row)) {
            let case = Case { way, verdict, state, row };
            let spec = &service["Spec"];
            let found = match row.ended_by.filter(|_| case.drops_setting()) {
                Some(flags) => vec![case.check_stays(&shop, spec, output, flags)],
                None => vec![case.check_spec(spec), case.check_output(output), case.check_audit(&entries)],
            };
            for fault in found.into_iter().filter_map(Result::err) {
                eprintln!("{way:?}, {}: {fault}", row.name);
                faults.push((way, row.name));
            }
        }
        services = inspect(&shop);
    }
    assert!(faults.is_empty(), "{faults:?}");

    networks::assert_multicast_cannot_change(&shop);
    for client in [SWARMCTL, DOCKER] {
        shop.sh(&format!("{client} service scale -d shop_replicas=9")).fails("scales itself within 1..4");
    }
}

fn inspect(shop: &Project<'_>) -> Vec<Value> {
    let names = Vec::from_iter(ROWS.iter().map(Row::service)).join(" ");
    shop.sh(&format!("swarmctl service inspect --format json {names}")).objects()
}

fn audit(shop: &Project<'_>) -> Vec<Value> {
    shop.sh("swarmctl audit --format json").objects()
}

/// A change is written together with its entry, but the entry of a failure follows later.
fn new_entries(shop: &Project<'_>, known: usize, verdict: Verdict) -> Vec<Value> {
    wait("the failure in the audit log", TIMEOUT, || {
        let entries = Vec::from_iter(audit(shop).into_iter().skip(known));
        let is_due =
            matches!(verdict, Refused | TakenBack) && entries.iter().all(|it| it["Result"] != "failed");
        if is_due { Err(Value::from(entries)) } else { Ok(entries) }
    })
}

/// One setting after one step.
struct Case {
    way: Way,
    verdict: Verdict,
    state: State,
    row: &'static Row,
}

impl Case {
    /// One of the two rollouts of an atomic deploy lacks the setting.
    fn drops_setting(&self) -> bool {
        self.verdict == TakenBack || (self.state == Basic && self.verdict != Refused)
    }

    /// Then ends the protection with these `flags`, if the next step begins without it.
    fn check_stays(
        &self,
        shop: &Project<'_>,
        spec: &Value,
        output: &Output,
        flags: &str,
    ) -> Result<(), String> {
        let service = self.row.service();
        if self.state == Basic {
            shop.sh(&format!("swarmctl service update -d {flags} {service}")).ok();
        }

        let observed = self.row.observed(spec);
        let has_said_so = output.stdout.contains(&format!("service {service} keeps a protection"));
        if observed == Some(self.row.value) && has_said_so {
            Ok(())
        } else {
            Err(format!("the protection is {observed:?}: {:?}", output.stdout))
        }
    }

    fn check_spec(&self, spec: &Value) -> Result<(), String> {
        let observed = self.row.observed(spec);
        if observed != self.row.expected(self.state) {
            return Err(format!("the setting is {observed:?}"));
        }

        let replicas = &spec["Mode"]["Replicated"]["Replicas"];
        let is_scaled = matches!(self.way, Way::Scale(_) | Way::DockerDeploy(_));
        if self.row.kind == Kind::Autoscaled && is_scaled && replicas != self.way.replicas(self.row) {
            return Err(format!("it has {replicas} replicas"));
        }
        Ok(())
    }

    fn check_output(&self, output: &Output) -> Result<(), String> {
        let Row { change, is_protection, .. } = *self.row;
        let service = self.row.service();
        let text = &output.stdout;

        if output.code != i32::from(matches!(self.verdict, Refused | TakenBack)) {
            return Err(format!("exit code {}: {text:?}", output.code));
        }
        if self.verdict == Refused && !text.contains(&self.row.label()) {
            return Err(format!("the refusal does not name the label: {text:?}"));
        }

        let has_warned = text.contains(&format!("service {service} loses a protection"));
        if has_warned != (is_protection && self.drops_setting()) {
            return Err(format!("a warning is wrong or missing: {text:?}"));
        }

        let plan = text.lines().find(|line| line.starts_with(&format!("update service {service}:")));
        let by_hand = plan.and_then(|line| line.split_once("by hand: ")).map(|(_, settings)| settings);
        if matches!(self.way, Way::Deploy(..)) && by_hand != (self.verdict == Overwritten).then_some(change) {
            return Err(format!("the plan is {plan:?}"));
        }
        Ok(())
    }

    fn check_audit(&self, entries: &[Value]) -> Result<(), String> {
        let Some((action, target)) = self.way.audited_as(self.row) else { return Ok(()) };
        let own = entries.iter().rfind(|it| it["Action"] == action && it["Target"] == target);
        let entry = own.unwrap_or(&Value::Null);
        let is_done = entry["Result"] == "done";
        let is_named = self.is_named_in(entry["Detail"].as_str().unwrap_or_default());

        let is_true = match self.verdict {
            Changed | Overwritten => is_done && is_named,
            Kept => is_done && !is_named,
            // The log limits the rate of errors, so it has only some of them.
            Refused => !is_done,
            TakenBack => entry["Result"] == "failed",
        };
        if is_true {
            Ok(())
        } else {
            Err(format!("the audit log has {} {}", entry["Result"], entry["Detail"]))
        }
    }

    /// The detail of a rollout has a part for each service, as far as it has room.
    fn is_named_in(&self, detail: &str) -> bool {
        if !detail.starts_with("revision") {
            return detail.contains(self.row.change);
        }

        let heading = format!("{} changed: ", self.row.service());
        match detail.split("; ").find_map(|part| part.strip_prefix(&heading)) {
            Some(part) => part.contains(self.row.change) || part.contains('…'),
            None => detail.contains('…'),
        }
    }
}
