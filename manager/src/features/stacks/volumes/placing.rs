//! Places the volumes of a group where their data are, and refuses a rollout that would part a service from its data. If no
//! node has any, the scheduler chooses one.

use std::collections::BTreeSet;
use std::time::SystemTime;

use proto::model::{
    AFFINITY_LABEL, Mount, MountType, NodeId, STACK_LABEL, ServiceSpec, StackSpec, TaskState, Volume,
    VolumeKind, VolumeName,
};
use proto::volume::holding::Storage;
use raft_store::{Tables, Transaction};

use super::context::{Context, has_slots, hostname};
use super::groups::Group;
use crate::error::{Error, enumerate};
use crate::features::copies::remedy::{self, Cause};
use crate::features::copies::state::choice;
use crate::rules::placement::reach::{holding_replicas, out_of_reach};
use crate::rules::volumes::{affinity, disks, edit, listing};
use crate::rules::{availability, placement};

type Nodes = BTreeSet<NodeId>;

/// The nodes on which a volume is.
enum Whereabouts {
    Nowhere,
    /// It holds no data, but these nodes would do best.
    Empty(Nodes),
    /// Each of these nodes has data. For a host path, any of them will do.
    Data(Nodes),
}

pub(super) fn place(
    tx: &mut Transaction,
    context: &mut Context<'_>,
    spec: &StackSpec,
    group: &Group,
) -> Result<(), Error> {
    let members = Vec::from_iter(group.members.iter().map(|member| &spec.services[*member].spec));
    let about_group = |error: Error| error.about("service", &members[0].annotations.name);

    let mut volumes = Vec::new();
    for name in &group.volumes {
        let stored = tx.volumes().get(name).map(|volume| Volume::clone(volume));
        let volume = stored.unwrap_or_else(|| Volume::new(name.clone(), VolumeKind::Named));
        let whereabouts = locate(tx, context, &members, &volume, tx.now()).map_err(about_group)?;
        volumes.push((volume, whereabouts));
    }

    let is_recorded = |(volume, found): &(Volume, Whereabouts)| {
        volume.current.is_some() || !matches!(found, Whereabouts::Data(_))
    };
    let chosen = match choose(tx, &members, &volumes) {
        // The other services must go back all the same. The scheduler lets these tasks wait for their recorded nodes.
        Err(_) if context.is_unattended() && volumes.iter().all(is_recorded) => None,
        chosen => chosen.map_err(about_group)?,
    };
    let Some(node) = chosen.and_then(|id| tx.node(&id).cloned()) else { return Ok(()) };

    for (mut volume, whereabouts) in volumes {
        match whereabouts {
            Whereabouts::Data(_) if volume.has_data_on(&node.id) => continue,
            Whereabouts::Data(_) => volume.find_on(&node),
            Whereabouts::Nowhere | Whereabouts::Empty(_) => volume.place_on(&node),
        }
        // The data were found again, so the removed node is none of their former places.
        volume.former.retain(|copy| copy.disk.is_some() || tx.node(&copy.node).is_some());
        edit::save(tx, volume);
    }
    Ok(())
}

fn locate(
    view: &Tables,
    context: &mut Context<'_>,
    members: &[&ServiceSpec],
    volume: &Volume,
    now: SystemTime,
) -> Result<Whereabouts, Error> {
    if affinity::is_in_memory(volume) {
        let running = view.tasks().by_volume(volume.id.as_str()).filter_map(|task| task.node.clone());
        return Ok(Whereabouts::Empty(running.collect()));
    }
    if volume.is_undecided() {
        context.refuse_for_now(choice::question(view, volume))?;
    }
    if volume.current.is_some() {
        return locate_recorded(view, context, volume, now);
    }
    // Only a rollback mounts a released folder of the project without saying on which node it is.
    if let (VolumeKind::HostPath { project_path: Some(_), .. }, Some(copy)) =
        (&volume.kind, volume.former.last())
    {
        let node = disks::holder(view, copy).map_or(&copy.node, |node| &node.id);
        return Ok(Whereabouts::Data([node.clone()].into()));
    }
    let had_placement = |member: &&ServiceSpec| {
        view.services()
            .by_name(&member.annotations.name)
            .is_some_and(|it| it.spec.volume_group.contains(&volume.id))
    };
    let is_released =
        !volume.former.is_empty() || (volume.kind.host_path().is_none() && members.iter().any(had_placement));
    if is_released {
        return Ok(Whereabouts::Nowhere);
    }

    match volume.kind.host_path() {
        Some(path) => Ok(locate_path(context, path)),
        None => locate_unknown(view, context, members, &volume.id),
    }
}

fn locate_recorded(
    view: &Tables,
    context: &mut Context<'_>,
    volume: &Volume,
    now: SystemTime,
) -> Result<Whereabouts, Error> {
    let Some(copy) = &volume.current else { return Ok(Whereabouts::Nowhere) };
    let Some(node) = disks::holder(view, copy) else {
        // A placement of 0.3.0 names no disk, so only the host name tells that the machine is back.
        let found =
            context.survey().volume(&volume.id).filter(|(_, holding)| holding.exists && !holding.is_empty);
        let namesakes = found.map(|(node, _)| node).filter(|node| hostname(view, node) == copy.hostname);
        let back = Nodes::from_iter(namesakes.filter(|_| copy.disk.is_none()).cloned());
        return Ok(match (copy.has_data, back.is_empty()) {
            (_, false) => Whereabouts::Data(back),
            (true, true) => Whereabouts::Data([copy.node.clone()].into()),
            (false, true) => Whereabouts::Nowhere,
        });
    };

    let holding = context.survey().copy(view, volume).filter(|holding| holding.error.is_empty());
    // The survey may have come before an operation has brought the data there.
    let is_arriving = view.volume_operations().active_on(&volume.id).is_some();
    if copy.has_data && !is_arriving && holding.is_some_and(|holding| !holding.exists) {
        let mut advice = remedy::plain(&remedy::for_lost_data(view, volume, Cause::Disappeared, now));
        if volume.kind.is_in_place() {
            advice.push_str(". Do that too if you have moved the project, and deploy it --in-place again");
        }
        let subject = listing::subject(volume);
        context
            .refuse_for_now(format!("{subject} has disappeared from node {}. {advice}", node.hostname()))?;
    }
    let nodes = Nodes::from([node.id.clone()]);
    let has_data = copy.has_data || holding.is_some_and(|holding| holding.exists && !holding.is_empty);
    Ok(if has_data { Whereabouts::Data(nodes) } else { Whereabouts::Empty(nodes) })
}

fn locate_path(context: &Context<'_>, path: &str) -> Whereabouts {
    let answers = Vec::from_iter(context.survey().path(path));
    let existing = || answers.iter().filter(|(_, holding)| holding.exists);
    let filled = Nodes::from_iter(existing().filter(|(_, it)| !it.is_empty).map(|(node, _)| (*node).clone()));

    if !filled.is_empty() && filled.len() < answers.len() {
        Whereabouts::Data(filled)
    } else if existing().count() < answers.len() {
        Whereabouts::Empty(existing().map(|(node, _)| (*node).clone()).collect())
    } else {
        // All nodes are alike.
        Whereabouts::Nowhere
    }
}

/// A volume that the store has not placed is where tasks have it, or where the last task had it, or where nodes have found it.
fn locate_unknown(
    view: &Tables,
    context: &mut Context<'_>,
    members: &[&ServiceSpec],
    name: &VolumeName,
) -> Result<Whereabouts, Error> {
    let mut nodes =
        Nodes::from_iter(view.tasks().by_volume(name.as_str()).filter_map(|task| task.node.clone()));
    if nodes.is_empty() {
        let current = members.iter().filter_map(|member| view.services().by_name(&member.annotations.name));
        let history = current.flat_map(|service| view.tasks().by_service(&service.id));
        let had_it =
            history.filter(|it| it.status.state != TaskState::Rejected && affinity::has_mount(it, name));
        let last = had_it.filter(|task| task.node.is_some()).max_by_key(|task| task.meta.created_at);
        // The user may have deleted it since.
        let is_deleted = |node: &NodeId| {
            let mut answers = context.survey().volume(name);
            answers.any(|(own, holding)| own == node && !holding.exists && holding.error.is_empty())
        };
        nodes.extend(last.and_then(|task| task.node.clone()).filter(|node| !is_deleted(node)));
    }
    nodes.retain(|node| view.node(node).is_some());
    if !nodes.is_empty() {
        return Ok(Whereabouts::Data(nodes));
    }

    let found = Vec::from_iter(context.survey().volume(name).filter(|(_, holding)| holding.exists));
    if found.is_empty() {
        check_may_start_empty(view, context, members, name)?;
    }
    let own = || found.iter().filter(|(_, holding)| holding.storage() == Storage::Disk);
    let filled = Nodes::from_iter(own().filter(|(_, it)| !it.is_empty).map(|(node, _)| (*node).clone()));
    Ok(if filled.is_empty() {
        Whereabouts::Empty(own().map(|(node, _)| (*node).clone()).collect())
    } else {
        Whereabouts::Data(filled)
    })
}

/// Refuses a volume that no node has, if it is expected to exist.
fn check_may_start_empty(
    view: &Tables,
    context: &mut Context<'_>,
    members: &[&ServiceSpec],
    name: &VolumeName,
) -> Result<(), Error> {
    let survey = context.survey();
    if let Some((node, _)) = survey.volume(name).find(|(_, holding)| holding.is_in_docker) {
        return context.refuse_for_now(format!(
            "volume {name} would start empty, but dockerd on node {} has its data: move them with \"swarmctl import \
             compose\" there, or run \"swarmctl volume create {name}\" to start without them",
            hostname(view, node)
        ));
    }

    let mut mounts = members.iter().flat_map(|member| member.task.container.mounts_of(MountType::Volume));
    let is_external = mounts.all(|mount| mount.source != name.as_str() || is_external(mount));
    if is_external
        && survey.volume(name).next().is_some()
        && survey.failures.is_empty()
        && !context.kind.is_rollback()
    {
        return context.refuse_for_now(format!(
            "no node has the external volume {name}: create it with \"swarmctl volume create {name}\" on the node that \
             shall have it"
        ));
    }
    Ok(())
}

/// Only the volumes that a project declares as its own get the stack's label.
pub(super) fn is_external(mount: &Mount) -> bool {
    mount.kind == MountType::Volume && mount.volume_label(STACK_LABEL).is_none()
}

fn choose(
    view: &Tables,
    members: &[&ServiceSpec],
    volumes: &[(Volume, Whereabouts)],
) -> Result<Option<NodeId>, Error> {
    let suits = |id: &NodeId| {
        view.node(id).is_none_or(|node| members.iter().all(|it| placement::may_stay(&it.task, node)))
    };
    let is_usable = |id: &NodeId| view.node(id).is_some_and(|node| availability::accepts_tasks(view, node));
    let with_data = Vec::from_iter(volumes.iter().filter_map(|(volume, whereabouts)| match whereabouts {
        Whereabouts::Data(nodes) => Some((volume, nodes)),
        Whereabouts::Nowhere | Whereabouts::Empty(_) => None,
    }));

    let Some((first, nodes)) = with_data.first() else {
        // Otherwise another member could start first, and place the group away from a replica's own data.
        let of_replicas = members.iter().flat_map(|member| holding_replicas(view, member));
        if let Some(node) = of_replicas.filter_map(|it| disks::node_of(view, it)).find(|it| suits(&it.id)) {
            return Ok(Some(node.id.clone()));
        }

        let hints = volumes.iter().filter_map(|(volume, whereabouts)| match whereabouts {
            Whereabouts::Empty(nodes) => Some((volume, nodes)),
            Whereabouts::Nowhere | Whereabouts::Data(_) => None,
        });
        let mut hints = Vec::from_iter(hints);
        // A task may be on its way to a recorded node.
        hints.sort_by_key(|(volume, _)| volume.current.is_none());
        return Ok(hints
            .into_iter()
            .flat_map(|(_, nodes)| nodes)
            .find(|id| suits(id) && is_usable(id))
            .cloned());
    };

    let mut common =
        Nodes::from_iter(nodes.iter().filter(|id| with_data.iter().all(|(_, it)| it.contains(*id))).cloned());
    if common.is_empty() {
        return Err(scattered(view, &with_data));
    }
    if let Some(node) = common.first().and_then(|id| view.node(id)).filter(|_| !common.iter().any(suits)) {
        return Err(out_of_reach(first, node));
    }
    common.retain(suits);
    if common.len() > 1 && with_data.iter().any(|(volume, _)| volume.kind.host_path().is_none()) {
        return Err(scattered(view, &with_data));
    }
    Ok(common.iter().find(|id| is_usable(id)).or(common.first()).cloned())
}

fn scattered(view: &Tables, volumes: &[(&Volume, &Nodes)]) -> Error {
    let places = volumes.iter().flat_map(|(volume, nodes)| {
        let name = volume.kind.host_path().unwrap_or(volume.id.as_str());
        let recorded = volume.current.as_ref().map(|copy| disks::hostname(view, copy));
        nodes
            .iter()
            .map(move |node| format!("{name} on {}", recorded.unwrap_or_else(|| hostname(view, node))))
    });
    Error::Precondition(format!(
        "the service must run where its volumes are, but these are on several nodes ({}): to keep the data, bring them to \
         one node with \"swarmctl volume move\", or choose a copy with \"swarmctl volume place\"; \
         \"swarmctl volume release\" and the label \
         {AFFINITY_LABEL}=none part a service from its data",
        enumerate(&Vec::from_iter(places))
    ))
}

/// Drops the placements of the volumes that the project has given the affinity `none`, so that a later deploy looks for their
/// data again. A placement without data is dropped if its node no longer suits.
pub(super) fn release_unwanted(tx: &mut Transaction, context: &Context<'_>, spec: &StackSpec) {
    let services = || spec.services.iter().map(|service| &service.spec);
    for mut volume in Vec::from_iter(tx.volumes().by_owner(context.stack).map(|it| Volume::clone(it))) {
        let Some(copy) = volume.current.as_ref().filter(|_| volume.kind.slot_mount().is_none()) else {
            continue;
        };
        let mut placing = services().filter(|service| service.volume_group.contains(&volume.id)).peekable();

        let is_unwanted = if placing.peek().is_some() {
            let node = disks::holder(tx, copy);
            !copy.has_data && node.is_none_or(|node| placing.any(|it| !placement::may_stay(&it.task, node)))
        } else {
            !context.kind.is_rollback() && is_freed(tx, spec, &volume.id)
        };
        if is_unwanted && edit::is_supported(tx) {
            volume.current = None;
            edit::save(tx, volume);
        }
    }
}

/// Returns whether the project mounts the volume without any affinity, and no other service relies on its placement.
/// A global service ignores a placement, which still tells a later replicated one where the first copy is.
fn is_freed(view: &Tables, spec: &StackSpec, name: &VolumeName) -> bool {
    let replicated = spec.services.iter().filter(|it| has_slots(&it.spec));
    let mounts = replicated.flat_map(|it| it.spec.task.container.mounts_of(MountType::Volume));
    let own = Vec::from_iter(mounts.filter(|mount| mount.source == name.as_str()));
    let mut others =
        view.services().iter().filter(|other| spec.services.iter().all(|it| it.name() != other.name()));

    // Earlier clients leave the label out.
    let is_free = |mount: &&Mount| match mount.affinity_label() {
        Some(_) => mount.is_disposable(),
        None => !affinity::is_of_local_plugin(view, mount),
    };

    !own.is_empty() && own.iter().all(is_free) && others.all(|other| !other.spec.volume_group.contains(name))
}
