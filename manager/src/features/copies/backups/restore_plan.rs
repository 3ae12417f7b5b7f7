//! Decides what a restore takes from which backup and where it goes, and says what that replaces.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{
    Backup, BackupPart, BackupScope, BackupState, BackupStatus, Node, NodeId, NodeState, PartState,
    VolumeKind, VolumeName,
};
use proto::units;
use raft_store::Tables;

use super::{coverage, records, restoring};
use crate::error::{Error, enumerate};
use crate::features::copies::operations::describe::{node_name, volume_names};
use crate::features::copies::state::{destination, group, per_node, side_copies};
use crate::rules::volumes::{disks, listing};
use crate::rules::{availability, capabilities};

const MAX_NAME_BYTES: usize = 128;

#[derive(Default)]
pub(super) struct Order {
    /// The beginning of an id. `None`: the newest backup that has all of the scope.
    pub backup: Option<String>,
    pub scope: BackupScope,
    pub into: Option<VolumeName>,
    pub node: Option<NodeId>,
    pub keep: Option<Duration>,
    /// The stacks to which the caller is limited, if it is.
    pub stacks: Vec<String>,
}

pub(super) struct Plan {
    pub backup: Backup,
    pub steps: Vec<Step>,
    /// Sentences for the user.
    pub effects: Vec<String>,
    pub replaces_data: bool,
}

/// The volumes that one operation restores.
pub(super) struct Step {
    pub node: NodeId,
    /// Each volume's name in the backup, and the name that it gets.
    pub names: Vec<(VolumeName, VolumeName)>,
}

pub(super) fn plan(view: &Tables, order: &Order, now: SystemTime) -> Result<Plan, Error> {
    let backup = choose_backup(view, order)?;
    let selected = with_lost_mates(view, order, &backup, select(view, &backup, &order.scope));
    let (mut saved, unsaved): (Vec<_>, Vec<_>) =
        selected.into_iter().partition(|part| part.recorded_snapshot().is_some());
    check_selection(view, order, &backup, &saved)?;
    check_groups(&backup, &saved, &unsaved)?;

    // Only the user can say which node takes the place of a lost one, and for one volume at a time.
    let is_only_part = saved.len() == 1;
    let is_stranded =
        |part: &mut &BackupPart| !is_only_part && part.volume.is_per_node() && origin(view, part).is_none();
    let stranded = Vec::from_iter(saved.extract_if(.., is_stranded));

    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for part in &saved {
        let (node, name) = if part.volume.is_per_node() && order.into.is_none() {
            let node = choose_own_node(view, order.node.as_ref().filter(|_| is_only_part), part)?;
            (node, per_node::record_name(view, part.volume.local_name(), node))
        } else {
            (choose_node(view, order, &backup, part)?, order.into.as_ref().unwrap_or(&part.volume).clone())
        };
        groups.entry((&part.operation, node.id.clone())).or_default().push((part.volume.clone(), name));
    }
    let steps = Vec::from_iter(groups.into_iter().map(|((_, node), names)| Step { node, names }));
    steps.iter().try_for_each(|step| step.check(view, now))?;

    let time = humantime::format_rfc3339_seconds(records::date(view, &backup));
    let mut effects = vec![format!("Backup {} in {} is from {time}.", backup.id.short(), backup.target)];
    effects.extend(newer_loss(view, order, &backup));
    effects.extend(failed_verification(view, order, &backup));
    effects.extend(saved.iter().map(|part| contents(view, order, &backup, part)));
    effects.extend(steps.iter().flat_map(|step| step.effects(view, order.keep)));
    effects.extend(saved.iter().filter_map(|part| adoption(view, order, part)));

    let mut lacking = volumes_added_since(view, order, &backup);
    lacking.extend(unsaved.iter().map(|part| part.volume.clone()));
    effects.extend(lacking.iter().map(|name| format!("The backup lacks {name}, which stays as it is.")));

    effects.extend(stranded.iter().map(|part| {
        let name = shell_word::quote(part.volume.as_str());
        format!("The node of {name} is lost: restore it with \"--volume {name} --node NODE\".")
    }));

    let replaces = |step: &Step| step.is_per_node() || !restoring::groups(view, &step.volumes()).is_empty();
    let replaces_data = steps.iter().any(replaces);
    Ok(Plan { backup, steps, effects, replaces_data })
}

/// A volume cannot leave a lost node without the others of its group.
fn with_lost_mates<'a>(
    view: &Tables,
    order: &Order,
    backup: &'a Backup,
    mut parts: Vec<&'a BackupPart>,
) -> Vec<&'a BackupPart> {
    let BackupScope::Volume(name) = &order.scope else { return parts };
    let is_lost = view.volumes().get(name).is_some_and(|volume| listing::outage(view, volume).is_some());

    if let Some(group) =
        group::of_volume(view, name).ok().filter(|_| is_lost && order.into.is_none() && !parts.is_empty())
    {
        parts.extend(
            backup.parts.iter().filter(|part| part.volume != *name && group.volumes.contains(&part.volume)),
        );
    }
    parts
}

/// The node that had the data, unless it is down or gone.
fn origin<'a>(view: &'a Tables, part: &BackupPart) -> Option<&'a Node> {
    disks::holder(view, part.place.as_ref()?).filter(|node| node.status.state != NodeState::Down)
}

/// Data that a node had for itself returns there, or replaces what the chosen node has under that name.
fn choose_own_node<'a>(
    view: &'a Tables,
    chosen: Option<&NodeId>,
    part: &BackupPart,
) -> Result<&'a Node, Error> {
    let node = match chosen {
        Some(id) => &**view.node(id).ok_or_else(|| Error::not_found("node", id))?,
        None => origin(view, part).ok_or_else(|| {
            Error::Precondition(format!(
                "the node of {} is down or gone: choose another one with --node",
                part.volume
            ))
        })?,
    };
    if per_node::is_bound_to_node(part) && origin(view, part).is_none_or(|own| own.id != node.id) {
        return Err(Error::Precondition(format!(
            "the driver of {} may use another folder on {}: restore it --into a plain volume, and copy the files",
            part.volume,
            node.name()
        )));
    }
    capabilities::check(view, Capability::SafeData)?;
    node.require(Capability::SafeData)
        .map_err(|reason| Error::Precondition(reason).about("node", node.name()))?;
    Ok(node)
}

/// The user has asked for the newest backup, and gets an older one.
fn newer_loss(view: &Tables, order: &Order, chosen: &Backup) -> Option<String> {
    let lost =
        newest_lost(view, order).filter(|it| order.backup.is_none() && it.started_at > chosen.started_at)?;
    Some(format!("Warning: the newer backup {} is lost.", lost.id.short()))
}

fn newest_lost(view: &Tables, order: &Order) -> Option<Backup> {
    let lost = view.backups().newest_first().into_iter().filter(|it| it.status() == BackupStatus::Lost);
    lost.filter_map(|it| records::within(it, &order.stacks)).find(|backup| {
        select(view, backup, &order.scope).iter().any(|part| matches!(part.state, PartState::Lost(_)))
    })
}

/// The volumes with data that the backup does not even mention. Without a scope, it is the backup's own that counts.
fn volumes_added_since(view: &Tables, order: &Order, backup: &Backup) -> BTreeSet<VolumeName> {
    let scope = if order.scope == BackupScope::Everything { &backup.scope } else { &order.scope };
    let is_visible = |name: &VolumeName| match view.volumes().get(name) {
        Some(volume) if !volume.has_data() => false,
        Some(volume) => order.stacks.is_empty() || order.stacks.iter().any(|stack| volume.is_owned_by(stack)),
        None => order.stacks.is_empty(),
    };

    let mut volumes = coverage::volumes(view, scope);
    volumes.retain(|name| {
        order.into.is_none()
            && is_visible(name)
            && backup
                .parts
                .iter()
                .all(|part| part.volume != *name && part.volume.local_name() != name.as_str())
    });
    volumes
}

/// Says that a volume under a new name becomes part of a stack.
fn adoption(view: &Tables, order: &Order, part: &BackupPart) -> Option<String> {
    let name =
        order.into.as_ref().filter(|name| **name != part.volume && view.volumes().get(name).is_none())?;
    let stack = restoring::new_volume(part, name).owner?;
    Some(format!(
        "{name} joins stack {stack}, since its name begins with {stack}_: the stack's backups will include it, and \
         \"swarmctl stack rm --volumes\" deletes it."
    ))
}

fn failed_verification(view: &Tables, order: &Order, backup: &Backup) -> Option<String> {
    records::has_failed_verification(backup).then(|| {
        let alternative = candidates(view, order).find(|other| !records::has_failed_verification(other));
        let advice = alternative.map(|other| format!(" Backup {} has not.", other.id.short()));
        format!("Warning: this backup has failed its verification.{}", advice.unwrap_or_default())
    })
}

/// Gives the volume's size in the backup. If it is empty, the user probably wants another backup.
fn contents(view: &Tables, order: &Order, backup: &Backup, part: &BackupPart) -> String {
    let volume = &part.volume;
    if let PartState::Lost(lost) = &part.state {
        return format!(
            "Warning: {volume} is lost in this backup, so its restore will probably fail: {}.",
            lost.reason
        );
    }

    let size = |backup: &Backup| {
        backup
            .snapshot(volume)
            .filter(|it| it.size_bytes > 0)
            .map(|it| units::rounded_bytes(it.size_bytes as f32))
    };
    if let Some(size) = size(backup) {
        return format!("It has {size} of {volume}.");
    }

    let finished = view.backups().newest_first().into_iter().filter(|it| it.state == BackupState::Finished);
    let alternative = finished
        .filter_map(|it| records::within(it, &order.stacks))
        .find_map(|other| Some(format!(" Backup {} has {} of it.", other.id.short(), size(&other)?)));
    format!("Warning: {volume} is empty in this backup.{}", alternative.unwrap_or_default())
}

fn choose_backup(view: &Tables, order: &Order) -> Result<Backup, Error> {
    if let Some(id) = &order.backup {
        let backup = records::within(records::find(view, id)?, &order.stacks)
            .ok_or_else(|| Error::not_found("backup", id))?;
        return match backup.state {
            BackupState::Finished => Ok(backup),
            BackupState::Running => Err(records::busy(&backup)),
            BackupState::Removing => Err(Error::Precondition(format!("backup {id} is being removed"))),
        };
    }

    candidates(view, order).next().ok_or_else(|| {
        let loss = newest_lost(view, order).map(|lost| format!(", since backup {} is lost", lost.id.short()));
        Error::Precondition(format!(
            "no backup has all of {}{}: choose one from \"swarmctl backup ls\"",
            order.scope,
            loss.unwrap_or_default()
        ))
    })
}

/// The backups with all of the order's scope, the newest first.
fn candidates(view: &Tables, order: &Order) -> impl Iterator<Item = Backup> {
    let visible =
        view.backups().newest_first().into_iter().filter_map(|it| records::within(it, &order.stacks));
    visible.filter(|backup| has_all_of(view, backup, &order.scope))
}

fn has_all_of(view: &Tables, backup: &Backup, scope: &BackupScope) -> bool {
    let is_wide_enough = match (&backup.scope, scope) {
        (BackupScope::Everything, _) | (_, BackupScope::Volume(_)) => true,
        (BackupScope::Stack(stack), _) => coverage::stack_of(view, scope) == Some(stack.as_str()),
        (own, wanted) => own == wanted,
    };
    if backup.state != BackupState::Finished || !is_wide_enough {
        return false;
    }

    let parts = select(view, backup, scope);
    parts.iter().any(|part| matches!(part.state, PartState::Saved(_)))
        && !parts.iter().any(|part| matches!(part.state, PartState::Failed(_) | PartState::Lost(_)))
}

/// The scope may have been removed, so the backup's own account of it counts too.
fn select<'a>(view: &Tables, backup: &'a Backup, scope: &BackupScope) -> Vec<&'a BackupPart> {
    let present = coverage::volumes(view, scope);
    let per_node = coverage::PerNodeNames::of(view, scope);
    // A name means the copy that tasks follow, if the backup has one.
    let is_followed =
        |name: &str| backup.parts.iter().any(|it| it.volume.as_str() == name && it.operation.is_some());

    let is_selected = |part: &&BackupPart| match scope {
        BackupScope::Everything => true,
        BackupScope::Volume(name) if *name == part.volume => true,
        BackupScope::Volume(name) => part.volume.local_name() == name.as_str() && !is_followed(name.as_str()),
        _ if part.volume.is_per_node() => backup.scope == *scope || per_node.contain(&part.volume),
        BackupScope::Stack(stack) if part.stack.as_ref() == Some(stack) => true,
        _ if present.is_empty() => backup.scope == *scope,
        _ => present.contains(&part.volume),
    };
    backup.parts.iter().filter(is_selected).collect()
}

fn check_selection(
    view: &Tables,
    order: &Order,
    backup: &Backup,
    saved: &[&BackupPart],
) -> Result<(), Error> {
    if saved.is_empty() {
        let id = backup.id.short();
        return Err(Error::Precondition(format!(
            "backup {id} has no such data: see \"swarmctl backup ls {id}\""
        )));
    }
    let Some(name) = &order.into else { return Ok(()) };

    if saved.len() > 1 {
        let names = volume_names(&Vec::from_iter(saved.iter().map(|part| part.volume.clone())));
        return Err(Error::Precondition(format!(
            "--into takes one volume: choose among {names} with --volume"
        )));
    }
    if !is_volume_name(name.as_str()) {
        return Err(Error::invalid("--into", name, "use 2 to 128 letters, digits, '_', '.' and '-'"));
    }
    if !may_fill(view, order, name) {
        return Err(Error::Exists { kind: "volume", name: name.to_string() });
    }
    Ok(())
}

/// The volumes of a group belong to one instant, so only the user may decide to take some of them back.
fn check_groups(backup: &Backup, saved: &[&BackupPart], unsaved: &[&BackupPart]) -> Result<(), Error> {
    let failed = unsaved.iter().filter(|part| matches!(part.state, PartState::Failed(_)));
    for missing in failed.filter(|part| part.operation.is_some()) {
        if let Some(BackupPart { volume, .. }) = saved.iter().find(|part| part.operation == missing.operation)
        {
            return Err(Error::Precondition(format!(
                "backup {} has {volume}, but not {}, which belongs with it: choose another backup, or restore single \
                 volumes with --volume",
                backup.id.short(),
                missing.volume
            )));
        }
    }
    Ok(())
}

/// Another volume's data may replace only a plain named volume within the caller's stacks.
fn may_fill(view: &Tables, order: &Order, name: &VolumeName) -> bool {
    match view.volumes().get(name).filter(|volume| volume.copies().next().is_some()) {
        Some(volume) => {
            let is_own =
                order.stacks.is_empty() || order.stacks.iter().any(|stack| volume.is_owned_by(stack));
            is_own && volume.kind == VolumeKind::Named && group::is_folder(volume)
        }
        None => order.stacks.is_empty() || group::of_volume(view, name).is_err(),
    }
}

fn is_volume_name(name: &str) -> bool {
    (2..=MAX_NAME_BYTES).contains(&name.len())
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it))
}

/// A volume stays on its node. One without a node joins its group, or returns to the node that it came from.
/// Failing that, it goes to its stack, or else to the least busy node.
fn choose_node<'a>(
    view: &'a Tables,
    order: &Order,
    backup: &Backup,
    part: &BackupPart,
) -> Result<&'a Node, Error> {
    let name = order.into.as_ref().unwrap_or(&part.volume);
    if let Some(id) = &order.node {
        check_choice(view, order, name)?;
        return view.node(id).map(|node| &**node).ok_or_else(|| Error::not_found("node", id));
    }

    if let Some(outage) = view.volumes().get(name).and_then(|volume| listing::outage(view, volume)) {
        return Err(Error::Precondition(format!("volume {name}: {outage}; choose another one with --node")));
    }

    let node_of = |name: &VolumeName| match view.volumes().get(name) {
        Some(volume) => disks::last_node_of(view, volume),
        None => view.node(&group::of_volume(view, name).ok()?.node).map(|node| &**node),
    };
    let mates = backup.parts.iter().filter(|mate| mate.operation == part.operation);
    let of_stack = backup.parts.iter().filter(|other| other.stack.is_some() && other.stack == part.stack);
    let home = [name, &part.volume]
        .into_iter()
        .chain(mates.map(|mate| &mate.volume))
        .filter_map(node_of)
        .chain(origin(view, part).filter(|node| availability::accepts_tasks(view, node)))
        .chain(of_stack.filter_map(|other| node_of(&other.volume)))
        .find(|node| node.status.state != NodeState::Down);

    let able = view
        .nodes()
        .iter()
        .map(|node| &**node)
        .filter(|node| availability::accepts_tasks(view, node) && node.can(Capability::VolumeCopies));
    home.or_else(|| able.min_by_key(|node| view.tasks().load().on_node(&node.id).live_tasks))
        .ok_or_else(|| Error::Precondition("no active node can take the data: choose one with --node".into()))
}

/// The node gets the data and the target's keys, and only the constraints of services could rule it out.
fn check_choice(view: &Tables, order: &Order, name: &VolumeName) -> Result<(), Error> {
    if order.stacks.is_empty() || group::of_volume(view, name).is_ok_and(|group| !group.services.is_empty()) {
        return Ok(());
    }
    Err(Error::Denied(format!(
        "no service uses data in {name}, so a stack's token cannot choose its node: leave out --node, or ask an admin"
    )))
}

impl Step {
    fn volumes(&self) -> Vec<VolumeName> {
        self.names.iter().map(|(_, name)| name.clone()).collect()
    }

    fn is_per_node(&self) -> bool {
        self.names.iter().any(|(_, name)| name.is_per_node())
    }

    /// Refuses to part a group, or to take its services to a node on which they cannot run.
    fn check(&self, view: &Tables, now: SystemTime) -> Result<(), Error> {
        let node = view.node(&self.node).ok_or_else(|| Error::not_found("node", &self.node))?;
        if node.status.state == NodeState::Down {
            return Err(Error::Precondition(format!("node {} is down", node.name())));
        }

        if self.is_per_node() {
            return Ok(());
        }

        let volumes = self.volumes();
        for group in restoring::groups(view, &volumes).iter().filter(|group| group.node != node.id) {
            if let Some(missing) = group.volumes.iter().find(|name| !volumes.contains(name)) {
                return Err(Error::Precondition(format!(
                    "the services also need {missing}, which would stay on {}: restore it too, move it first, or \
                     let them start without it with \"swarmctl volume release {missing}\"",
                    node_name(view, &group.node)
                )));
            }
            destination::check(view, group, node, now)?;
        }
        Ok(())
    }

    fn effects(&self, view: &Tables, keep: Option<Duration>) -> Vec<String> {
        let volumes = self.volumes();
        let names = Vec::from_iter(volumes.iter().map(VolumeName::as_str)).join(", ");
        let node = node_name(view, &self.node);
        let groups = restoring::groups(view, &volumes);
        let keep = units::duration(keep.unwrap_or_else(|| side_copies::keep_time(view, &volumes)));
        if self.is_per_node() {
            return vec![format!(
                "It replaces {names}, and restarts its tasks. Any present data is kept for {keep}."
            )];
        }
        if groups.is_empty() {
            return vec![format!("It creates {names} on {node}.")];
        }

        let mut effects = vec![match restoring::outage(view, &volumes, &self.node) {
            Some(outage) => format!(
                "It puts {names} on {node}. The present data is out of reach ({outage}), and is kept until you \
                 remove it. Make sure that its tasks no longer run."
            ),
            None => format!("It replaces {names} on {node}. The present data is kept for {keep}."),
        }];

        let services = groups.iter().flat_map(|group| &group.services).filter_map(|id| view.service(id));
        let services = Vec::from_iter(BTreeSet::from_iter(services.map(|service| service.name().to_owned())));
        if !services.is_empty() {
            effects.push(format!("The tasks of {} restart.", enumerate(&services)));
        }

        let mates = groups.iter().flat_map(|group| &group.volumes).filter(|name| !volumes.contains(name));
        effects.extend(mates.map(|name| format!("They also use {name}, which may then not match.")));
        effects
    }
}
