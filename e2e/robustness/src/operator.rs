//! Takes the steps of a history, and checks the invariants after each.
//!
//! Every command goes through [`Operator::enter`], which tells the model what the command has announced. So a command
//! from a remedy is judged like one of the operator's own.

mod accidents;
mod audit;
mod backups;
mod checks;
mod releases;
mod remedies;
mod services;
mod volumes;

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::disks::{self, Tree, Writes};
use crate::history::{Action, Step};
use crate::model::{Model, RETENTION};
use crate::report::{Report, Violation};
use crate::swarm::{Event, Node, Output, Swarm, Task, WORKERS};
use crate::workload::Workload;

/// The time in which the swarm acts on a command.
const SETTLING_TIME: Duration = Duration::from_secs(5);
/// The time in which the swarm notices that a node has gone or returned.
const NOTICING_TIME: Duration = Duration::from_secs(40);
/// The time in which a node reports the first file in a volume.
const REPORTING_TIME: Duration = Duration::from_secs(1);
/// Longer than the interval of standbys.
const REFRESH_TIME: Duration = Duration::from_secs(35);

type Checked = Result<(), Violation>;

struct Operator<'a> {
    swarm: &'a mut dyn Swarm,
    transcript: Vec<String>,
    models: BTreeMap<Workload, Model>,
    setup: Setup,
    /// The setup in the saved state of the swarm.
    saved: Option<Setup>,
    backups: Vec<backups::Backup>,
    /// The nodes that are off or cut off, each with the event that brings it back.
    away: BTreeMap<Node, Event>,
    has_quorum: bool,
    /// The workloads that were removed at some time, so that their volumes may have formed no group.
    ungrouped: Vec<Workload>,
    /// The volume to which each write went. The numbers begin at 1.
    writes: BTreeMap<u32, String>,
    /// For each version that was released, whether it works. The versions begin at 1.
    releases: Vec<bool>,
}

/// The operator's requests to the managers. A restore of their state takes them back.
#[derive(Clone, Default)]
struct Setup {
    is_shop_renamed: bool,
    scaled: Vec<Workload>,
    deleted: Vec<Workload>,
}

/// Plays the steps up to the first violation. If there is none, it repairs the swarm and tries to get all data back.
pub fn play(swarm: &mut dyn Swarm, steps: &[Step]) -> Report {
    let mut operator = Operator {
        swarm,
        transcript: Vec::new(),
        models: Workload::ALL.map(|workload| (workload, Model::default())).into(),
        setup: Setup::default(),
        saved: None,
        backups: Vec::new(),
        away: BTreeMap::new(),
        has_quorum: true,
        ungrouped: Vec::new(),
        writes: BTreeMap::new(),
        releases: Vec::new(),
    };
    if steps.iter().any(|step| step.action == Action::BackUp) {
        operator.add_target();
    }

    let take = |step: &Step| operator.take(*step).map_err(|it| Violation { after: Some(step.action), ..it });
    let played = steps.iter().try_for_each(take).and_then(|()| operator.audit());
    Report { transcript: operator.transcript, violation: played.err() }
}

impl Operator<'_> {
    fn take(&mut self, step: Step) -> Checked {
        let had_quorum = self.has_quorum;
        let lines = self.transcript.len();
        self.act(step)?;

        if !had_quorum {
            self.regain_quorum();
        }
        if self.transcript.len() == lines || (step.action == Action::Write && had_quorum) {
            return Ok(());
        }
        self.swarm.wait(SETTLING_TIME);
        self.check()
    }

    fn act(&mut self, Step { action, workload, choice }: Step) -> Checked {
        match action {
            Action::Deploy => self.deploy(workload)?,
            Action::Release => self.release(choice)?,
            Action::Write => self.write(),
            Action::Wait => self.wait(REFRESH_TIME),
            Action::WaitLong => self.wait(Duration::from_mins(11)),
            Action::WaitADay => self.wait_a_day(),
            Action::ScaleToZero => self.scale(workload, 0)?,
            Action::ScaleToOne => self.scale(workload, 1)?,
            Action::Restart => self.restart(workload),
            Action::Rename => self.rename()?,
            Action::Remove => drop(self.remove(workload)),
            Action::RemoveWithData => self.remove_with_data(workload)?,
            Action::Drain => self.drain(self.pick_node(workload, choice)),
            Action::DrainWithVolumes => self.drain_with_volumes(self.pick_node(workload, choice))?,
            Action::Activate => self.activate(),
            Action::Move => self.move_volume(workload, choice)?,
            Action::BrokenMove => self.break_move(workload, choice),
            Action::AddStandby => self.set_standby(workload, "--standby 1 --every 30s"),
            Action::DropStandby => self.set_standby(workload, "--standby 0"),
            Action::Promote => self.promote(workload)?,
            Action::Revert => self.revert(workload, choice)?,
            Action::Rewind => self.rewind(workload, choice)?,
            Action::RemoveCopy => self.remove_copy(workload, choice),
            Action::BackUp => self.back_up(workload)?,
            Action::Restore => self.restore(workload, choice)?,
            Action::RemoveBackup => self.remove_backup(workload, choice),
            Action::SaveState => self.save_state(),
            Action::RestoreState => self.restore_state(),
            Action::FollowRemedy => self.follow_some_remedy(choice)?,
            Action::Wipe => self.wipe(workload, 1),
            Action::WipeHalf => self.wipe(workload, 2),
            Action::DeleteRepository => self.delete_repository(workload),
            Action::WrongClock => self.disturb(Event::WrongClock),
            Action::PowerOff => self.lose(Event::PowerOff(self.pick_node(workload, choice))),
            Action::Isolate => self.lose(Event::Isolate(self.pick_node(workload, choice))),
            Action::LoseQuorum => self.lose_quorum(),
            Action::Repair => self.repair(),
        }
        Ok(())
    }

    /// Types a command, and answers its question with yes.
    fn enter(&mut self, line: &str) -> Output {
        let live = disks::union(&disks::live(self.swarm));
        let mut output = self.type_line(line);
        let has_asked = !output.is_success && output.stderr.contains("--force") && !line.contains("--force");
        if has_asked {
            self.transcript.pop();
            output = self.type_line(&format!("{line} --force"));
        }

        let now = self.swarm.now();
        let says = |words: &[&str]| words.iter().any(|words| line.contains(words));
        let backup = self.backups.iter().find(|backup| line.contains(&backup.id));
        let named = line.split([' ', '=', '/']).find_map(Workload::owning).or(backup.map(|it| it.workload));
        for (_, model) in self.models.iter_mut().filter(|(it, _)| named.is_none_or(|named| named == **it)) {
            if says(&["volume revert", "backup restore"]) && !says(&["--into"]) {
                model.is_going_back = true;
                model.limit(&live, now + RETENTION);
            } else if says(&["volume place", "volume release"]) || (says(&["volume promote"]) && has_asked) {
                model.is_going_back = true;
            } else if says(&["volume rm", "volume copy rm", "backup rm", "--standby 0"]) {
                model.give_up_displaced();
                model.has_forsaken_absent_copy |= !self.away.is_empty();
            }
        }
        output
    }

    fn type_line(&mut self, line: &str) -> Output {
        let output = self.swarm.swarmctl(&Vec::from_iter(line.split_whitespace()));

        let mut entry = format!("$ swarmctl {line}");
        let warnings = output.stderr.lines().filter(|line| line.starts_with("warning"));
        let errors = output.stderr.lines().skip_while(|line| !line.starts_with("Error"));
        let result = output.stdout.lines().last().filter(|_| output.is_success);
        entry.extend(warnings.chain(errors).chain(result).map(|line| format!("\n      {line}")));
        if !output.is_success {
            entry.push_str("\n      (failed)");
        }

        let folder = format!("{}/", self.swarm.shared_folder().display());
        self.transcript.push(entry.replace(&folder, ""));
        output
    }

    /// The rows that a command lists. It is left out of the transcript, since it changes nothing.
    fn list(&mut self, line: &str) -> Option<Vec<Value>> {
        let arguments = Vec::from_iter(line.split_whitespace().chain(["--format", "json"]));
        let output = self.swarm.swarmctl(&arguments);
        let rows = Vec::from_iter(output.stdout.lines().filter_map(|row| serde_json::from_str(row).ok()));
        (output.is_success || !rows.is_empty()).then_some(rows)
    }

    fn wait(&mut self, duration: Duration) {
        self.transcript.push(format!("$ sleep {}", duration.as_secs()));
        self.swarm.wait(duration);
    }

    fn model(&mut self, workload: Workload) -> &mut Model {
        self.models.entry(workload).or_default()
    }

    /// The workload's task on a node that the managers can reach.
    fn task(&mut self, workload: Workload) -> Option<Task> {
        let is_own = |task: &Task| Workload::owning(&task.service) == Some(workload);
        self.swarm.tasks().into_iter().find(|task| is_own(task) && !self.away.contains_key(&task.node))
    }

    /// The volumes with any of the workload's writes, or with one of its names.
    fn live_trees(&self, workload: Workload) -> Vec<Tree> {
        let written = &self.models[&workload].written;
        let mut trees = disks::live(self.swarm);
        trees.retain(|tree| {
            Workload::owning(&tree.name) == Some(workload) || !tree.writes.is_disjoint(written)
        });
        trees
    }

    fn live_on(&self, workload: Workload, node: Node) -> Option<Writes> {
        let trees = Vec::from_iter(self.live_trees(workload).into_iter().filter(|tree| tree.node == node));
        (!trees.is_empty()).then(|| disks::union(&trees))
    }

    fn writes_to(&self, volumes: &[String]) -> Writes {
        self.writes.iter().filter(|(_, volume)| volumes.contains(volume)).map(|(write, _)| *write).collect()
    }

    /// The only node whose volumes have exactly the current data.
    fn home(&self, workload: Workload) -> Option<Node> {
        let current = &self.models[&workload].current;
        let homes =
            WORKERS.into_iter().filter(|node| self.live_on(workload, *node).as_ref() == Some(current));
        <[Node; 1]>::try_from(Vec::from_iter(homes)).ok().map(|[home]| home)
    }

    /// Picks the node with the workload's data as often as the other two together.
    fn pick_node(&self, workload: Workload, choice: usize) -> Node {
        match self.home(workload) {
            Some(home) if choice.is_multiple_of(2) => home,
            _ => self.pick_other_node(workload, choice / 2),
        }
    }

    fn pick_other_node(&self, workload: Workload, choice: usize) -> Node {
        let home = self.home(workload);
        let others = Vec::from_iter(WORKERS.into_iter().filter(|node| Some(*node) != home));
        others[choice % others.len()]
    }
}

fn pick<T>(mut options: Vec<T>, choice: usize) -> Option<T> {
    (!options.is_empty()).then(|| options.swap_remove(choice % options.len()))
}

fn text<'a>(row: &'a Value, column: &str) -> &'a str {
    row[column].as_str().unwrap_or_else(|| panic!("the column {column} is missing in {row}"))
}

fn contents(task: &Task) -> Writes {
    task.mounts.iter().flat_map(|mount| disks::read(mount)).collect()
}
