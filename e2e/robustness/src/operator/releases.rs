//! The step in which several people and CI jobs release and edit one stack at the same time.
//!
//! The stack has a migration and two services, and no data. Each release gives its containers a label with its version.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{Checked, NOTICING_TIME, Operator, SETTLING_TIME, text};
use crate::report::Invariant;
use crate::swarm::Command;

const STACK: &str = "site";
/// Longer than the rollout of a release and its rollback together.
const ROLLOUT_TIME: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    WebCrashes,
    MigrationFails,
    MigrationHangs,
}

#[derive(Clone, Copy)]
enum Change {
    Release { flaw: Flaw, flags: &'static str },
    Edit(&'static str),
}

const GOOD: Change = Change::Release { flaw: Flaw::None, flags: "" };
const CHANGES: [Change; 12] = [
    GOOD,
    Change::Release { flaw: Flaw::None, flags: "--atomic" },
    Change::Release { flaw: Flaw::None, flags: "--detach" },
    Change::Release { flaw: Flaw::None, flags: "--force" },
    Change::Release { flaw: Flaw::WebCrashes, flags: "" },
    Change::Release { flaw: Flaw::WebCrashes, flags: "--atomic" },
    Change::Release { flaw: Flaw::MigrationFails, flags: "--atomic" },
    Change::Release { flaw: Flaw::MigrationHangs, flags: "--atomic --timeout 20s" },
    Change::Edit("stack rollback site"),
    Change::Edit("service scale --detach site_web=3"),
    Change::Edit("service scale --detach site_web=1"),
    Change::Edit("service update --detach --label-add team=web site_web"),
];

impl Operator<'_> {
    pub(super) fn release(&mut self, choice: usize) -> Checked {
        if self.releases.is_empty() {
            return self.release_alone();
        }

        let mut random = Xoshiro256PlusPlus::seed_from_u64((60 * self.releases.len() + choice) as u64);
        let mut delay = Duration::ZERO;
        let mut commands = Vec::new();
        for _ in 0..random.random_range(2..=4) {
            let change = *CHANGES.choose(&mut random).expect("the list is not empty");
            commands.push(Command { delay, line: self.prepare(change) });
            delay += Duration::from_secs(random.random_range(0..12));
        }

        let stopped_before = self.stopped_migrations();
        self.overlap(&commands);
        self.check_release()?;

        let may_stop = commands.iter().any(|it| it.line.contains("--force") || it.line.contains("--timeout"));
        let is_calm = !may_stop && self.away.is_empty();
        Invariant::ReleaseIsWhole
            .require(!is_calm || self.stopped_migrations().is_subset(&stopped_before), || {
                "A migration was stopped, although nobody has forced that.".into()
            })
    }

    /// A good release that nobody disturbs must end with its own version.
    pub(super) fn release_alone(&mut self) -> Checked {
        let command = Command { delay: Duration::ZERO, line: self.prepare(GOOD) };
        let has_succeeded = self.overlap(&[command]) == [true];
        self.check_release()?;

        let version = self.releases.len();
        let running = self.running_versions();
        Invariant::SuccessIsTrue.require(!has_succeeded || running == BTreeSet::from([version]), || {
            format!("Version {version} was deployed, but {running:?} run.")
        })
    }

    /// Returns the command line.
    fn prepare(&mut self, change: Change) -> String {
        let (flaw, flags) = match change {
            Change::Release { flaw, flags } => (flaw, flags),
            Change::Edit(line) => return line.into(),
        };
        self.releases.push(flaw == Flaw::None);
        let version = self.releases.len();

        let file = self.swarm.shared_folder().join(format!("{STACK}-{version}.yaml"));
        fs::write(&file, stack_file(self.swarm.image(), version, flaw))
            .expect("the shared folder is writable");
        format!("stack deploy {flags} -c {} {STACK}", file.display())
    }

    fn overlap(&mut self, commands: &[Command]) -> Vec<bool> {
        let successes = self.swarm.overlap(commands);
        let folder = format!("{}/", self.swarm.shared_folder().display());
        for (Command { delay, line }, is_success) in commands.iter().zip(&successes) {
            let line = line.replace(&folder, "");
            let result = if *is_success { "" } else { "\n      (failed)" };
            self.transcript.push(format!("$ (sleep {}; swarmctl {line}) &{result}", delay.as_secs()));
        }
        successes
    }

    /// While a node is away, a rollout may wait for it.
    fn check_release(&mut self) -> Checked {
        if !self.away.is_empty() || !self.has_quorum {
            return Ok(());
        }

        let deadline = self.swarm.now() + ROLLOUT_TIME;
        while self.release_status().as_deref() == Some("Deploying") && self.swarm.now() < deadline {
            self.swarm.wait(SETTLING_TIME);
        }
        self.swarm.wait(NOTICING_TIME);
        let Some(status) = self.release_status() else { return Ok(()) };

        let running = self.running_versions();
        let is_good = |version: &usize| self.releases.get(version.wrapping_sub(1)) == Some(&true);
        let is_whole = running.len() <= 1 && running.iter().all(is_good);
        let is_true = match status.as_str() {
            "Deployed" => is_whole,
            "Failed" => {
                self.problems().unwrap_or_default().iter().any(|it| text(it, "Name").starts_with(STACK))
            }
            _ => false,
        };
        Invariant::ReleaseIsWhole
            .require(is_true, || format!("The stack is {status}, and runs the versions {running:?}."))
    }

    fn release_status(&mut self) -> Option<String> {
        Some(text(self.list(&format!("stack history {STACK}"))?.last()?, "Status").to_owned())
    }

    fn running_versions(&mut self) -> BTreeSet<usize> {
        let tasks = self.swarm.tasks().into_iter().filter(|task| !self.away.contains_key(&task.node));
        tasks.filter_map(|task| task.version).collect()
    }

    fn stopped_migrations(&mut self) -> BTreeSet<String> {
        let tasks = self.list(&format!("service ps {STACK}_migrate")).unwrap_or_default();
        let stopped = tasks.iter().filter(|task| text(task, "CurrentState").starts_with("Shutdown"));
        stopped.map(|task| text(task, "ID").to_owned()).collect()
    }
}

fn stack_file(image: &str, version: usize, flaw: Flaw) -> String {
    let migration = match flaw {
        Flaw::MigrationFails => "sleep 4; exit 3",
        Flaw::MigrationHangs => "sleep 9999; exit 0",
        Flaw::None | Flaw::WebCrashes => "sleep 8; exit 0",
    };
    let web = if flaw == Flaw::WebCrashes { ", command: [sh, -c, 'sleep 1; exit 3']" } else { "" };

    format!(
        "x-any: &any {{image: '{image}', stop_grace_period: 1s, labels: [version={version}]}}
services:
  migrate: {{<<: *any, command: [sh, -c, '{migration}']}}
  api: {{<<: *any, depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
  web: {{<<: *any, depends_on: [api], scale: 2{web}}}
"
    )
}
