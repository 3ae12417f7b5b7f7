//! Serves the operators' calls about volumes.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{
    CopyOptions, Node, NodeId, Slot, SlotMount, TaskState, Volume, VolumeKind, VolumeName, clean_path,
};
use proto::volume::{
    ListNodeDataRequest, ListNodeDataResponse, ListRequest, ListResponse, Listed, PlaceRequest,
    PlaceResponse, Question, SlotData, volumes_server,
};
use raft_store::{Store, Tables, Transaction};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::error::{Error, status};
use crate::features::copies::inventory;
use crate::features::copies::inventory::survey::Questions;
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::operations::describe::{node_name, volume_names};
use crate::features::copies::operations::lifecycle;
use crate::features::copies::protection::Protections;
use crate::features::copies::remedy::{self, Cause};
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::{choice, side_copies};
use crate::infra::caller;
use crate::rules::volumes::{affinity, disks, edit, holds, listing};
use crate::rules::{capabilities, timeline};

/// A node that is being removed may hang.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Volumes {
    pub store: Store,
    pub surveyor: Surveyor,
}

#[compile_once::async_trait]
impl volumes_server::Volumes for Volumes {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let request = request.into_inner();
        let view = self.store.view();
        let (volumes, total) = select(&view, &request);

        let mut questions = Questions::default();
        if request.measure {
            volumes.iter().for_each(|volume| questions.about_all_copies(&view, volume, &Question::default()));
        }
        let survey = self.surveyor.ask(&view, &questions).await;

        let users = listing::users(&view);
        let protections = Protections::of(&view);
        let now = self.store.clock().now();
        let describe = |volume: &Volume| {
            let holding = survey.copy(&view, volume);
            let is_expected = volume.has_data();
            let lost = holding
                .filter(|it| is_expected && !it.exists)
                .map(|_| "it has disappeared from its node".into());
            let left_behind = || Some(listing::left_behind(&view, volume)?.0);
            let undecided = volume.is_undecided().then(|| choice::facts(&view, volume));
            let problem = undecided.or_else(|| listing::outage(&view, volume));
            let former_sizes = volume
                .former
                .iter()
                .filter_map(|copy| Some((copy.node.to_string(), survey.holding(&view, volume, copy)?.size?)));
            let backup_age =
                protections.last_backup(&volume.id).map(|at| now.duration_since(at).unwrap_or_default());

            Listed {
                volume: Some((&without_secrets(&view, volume)).into()),
                users: users.get(&volume.id).into_iter().flatten().map(|name| (*name).to_owned()).collect(),
                size: holding.and_then(|holding| holding.size),
                former_sizes: former_sizes.collect(),
                problem: problem.or(lost).or_else(left_behind).unwrap_or_default(),
                lost_copy_ids: listing::lost_copies(&view, volume),
                standby_nodes: standby_nodes(&view, volume),
                backup_age: backup_age.and_then(|age| age.try_into().ok()),
            }
        };
        Ok(Response::new(ListResponse { volumes: volumes.into_iter().map(describe).collect(), total }))
    }

    async fn place(&self, request: Request<PlaceRequest>) -> Result<Response<PlaceResponse>, Status> {
        let actor = caller::actor(&request);
        let PlaceRequest { name, node_id, slot } = request.into_inner();
        self.store.linearize().await.map_err(|error| status(error.into()))?;
        let view = self.store.view();
        capabilities::check(&view, Capability::VolumeObjects)?;

        if VolumeName::from(name.as_str()).is_per_node() {
            return Err(Error::Precondition(format!(
                "no task follows {name}: give the name without its node"
            ))
            .into());
        }

        let id = NodeId::from(node_id);
        let node = view.node(&id).ok_or_else(|| Error::not_found("node", &id))?;
        let new = slot.map_or_else(|| Volume::new(name.into(), VolumeKind::Named), of_slot);
        let mut wanted = view.volumes().get(&new.id).map_or(new, |stored| Volume::clone(stored));
        wanted.find_on(node);
        self.check_exists(&view, &wanted, node).await?;

        let chosen = self.store.update(&actor, |tx| place(tx, &wanted, node)).await.map_err(status)?;
        tracing::info!(volume = %wanted.id, node = node.name(), "a user has chosen the current copy of a volume");

        let note = (!chosen.is_empty()).then(|| {
            format!(
                "Tasks use the data of {} on {}. The other copies are kept until you remove them: see \"swarmctl status\".",
                volume_names(&chosen),
                node.name()
            )
        });
        let caution = choice::caution(&view, &wanted, node);
        Ok(Response::new(PlaceResponse { notes: note.into_iter().chain(caution).collect() }))
    }

    async fn list_node_data(
        &self,
        request: Request<ListNodeDataRequest>,
    ) -> Result<Response<ListNodeDataResponse>, Status> {
        let id = NodeId::from(request.into_inner().node_id);
        let view = self.store.view();
        view.node(&id).ok_or_else(|| Error::not_found("node", &id))?;

        let questions = inventory::questions_to(&id);
        let survey = timeout(LISTING_TIMEOUT, self.surveyor.ask(&view, &questions)).await.unwrap_or_default();
        let subjects = inventory::on_node(&view, &survey, &id).into_iter().map(|entry| entry.subject(&view));
        Ok(Response::new(ListNodeDataResponse {
            subjects: inventory::abridge(subjects.collect()),
            remedies: remedies(&view, &id, self.store.clock().now()),
        }))
    }
}

impl Volumes {
    async fn check_exists(&self, view: &Tables, volume: &Volume, node: &Node) -> Result<(), Error> {
        let mut questions = Questions::default();
        questions.about_copy(view, volume, Question::default());
        let survey = self.surveyor.ask(view, &questions).await;

        let subject = listing::subject(volume);
        let hostname = node.hostname();
        if let Some(reason) = survey.failures.get(&node.id) {
            return Err(Error::Precondition(format!("cannot look for {subject}: node {hostname} {reason}")));
        }
        if !survey.copy(view, volume).is_some_and(|holding| holding.exists) {
            return Err(Error::Precondition(format!(
                "node {hostname} has no {subject}: \"swarmctl volume move {} {hostname}\" takes the data there",
                volume.id
            )));
        }
        Ok(())
    }
}

fn standby_nodes(view: &Tables, volume: &Volume) -> Vec<String> {
    let standbys = volume.side_copies.iter().filter_map(|copy| view.standbys().get(&copy.id));
    let whole = standbys
        .filter(|standby| standby.volumes.contains_key(&volume.id) && view.node(&standby.node).is_some());
    whole.map(|standby| node_name(view, &standby.node)).collect()
}

/// Says how the services whose data is on the node can start without it.
fn remedies(view: &Tables, node: &NodeId, now: SystemTime) -> Vec<String> {
    let groups = group::on_node(view, node).unwrap_or_default();
    let remedy = |group: &Group| {
        let volume = side_copies::stored(view, &group.volumes).find(|volume| volume.holds_data())?;
        let advice = remedy::plain(&remedy::for_lost_data(view, volume, Cause::NodeRemoval, now));
        Some(format!("Tasks will wait for {}. {advice}", volume_names(&group.volumes)))
    };
    groups
        .iter()
        .filter(|group| !group.services.is_empty())
        .filter_map(remedy)
        .take(inventory::MAX_NAMED)
        .collect()
}

/// Returns one page, and the number of all volumes that match.
fn select<'a>(view: &'a Tables, request: &ListRequest) -> (Vec<&'a Volume>, u32) {
    let mut volumes = match request.stack.as_str() {
        "" => Vec::from_iter(view.volumes().iter()),
        first => {
            let stacks = BTreeSet::from_iter(request.more_stacks.iter().map(String::as_str).chain([first]));
            stacks.into_iter().flat_map(|stack| view.volumes().by_owner(stack)).collect()
        }
    };
    let search = request.search.to_lowercase();
    volumes.retain(|volume| volume.id.as_str().to_lowercase().contains(&search));
    // Such a record only says which nodes the replicas with this path use.
    volumes.retain(|volume| {
        volume.kind.host_path().is_none()
            || volume.owner.is_some()
            || volume.current.is_some()
            || !volume.side_copies.is_empty()
    });

    let total = volumes.len() as u32;
    let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
    (volumes.into_iter().skip(request.offset as usize).take(limit).map(|volume| &**volume).collect(), total)
}

/// Options and hooks may hold a password, and the identity of a disk is only for managers. Nodes get their present names.
fn without_secrets(view: &Tables, volume: &Volume) -> Volume {
    let mut shown = volume.clone();
    shown.driver.iter_mut().flat_map(|driver| driver.options.values_mut()).for_each(String::clear);
    if let CopyOptions::Freeze(options) = &mut shown.copy_settings.options {
        for hook in options.before.iter_mut().chain(&mut options.after) {
            hook.command = vec!["[hidden]".into()];
        }
    }
    for copy in &mut shown.side_copies {
        copy.taken_at = view.standbys().get(&copy.id).map_or(copy.taken_at, |standby| standby.as_of);
        timeline::show_dates(view, copy);
    }
    for copy in edit::places_mut(&mut shown) {
        copy.hostname = disks::hostname(view, copy).to_owned();
        copy.disk = None;
    }
    shown
}

fn of_slot(SlotData { stack, service, slot, path, is_host_path }: SlotData) -> Volume {
    let mount = SlotMount { service, slot: Slot(slot), path: clean_path(&path) };
    let volume = if is_host_path {
        Volume::new(mount.host_path_name(), VolumeKind::SlotPath(mount))
    } else {
        Volume::new(mount.volume_name(), VolumeKind::Unnamed(mount))
    };
    Volume { owner: Some(stack).filter(|stack| !stack.is_empty()).map(Into::into), ..volume }
}

/// Returns the volumes that were undecided.
fn place(tx: &mut Transaction, wanted: &Volume, node: &Node) -> Result<Vec<VolumeName>, Error> {
    lifecycle::check_idle(tx, &wanted.id)?;
    let mut volume = tx.volumes().get(&wanted.id).map_or(wanted, |stored| &**stored).clone();
    check_unused(tx, &volume, &node.id)?;
    if volume.node().is_some_and(|before| *before != node.id) {
        for folder in edit::folders_of_project(tx, &volume) {
            edit::forget(tx, &folder);
        }
    }
    if volume.is_undecided() {
        return Ok(choice::make(tx, &volume.id, node));
    }

    volume.unite_slot_copies();
    volume.find_on(node);
    edit::save(tx, volume);
    Ok(Vec::new())
}

/// A task that runs elsewhere would keep writing to a copy that its successor does not get.
fn check_unused(view: &Tables, volume: &Volume, chosen: &NodeId) -> Result<(), Error> {
    let is_released = volume.current.is_none() && !volume.is_undecided();
    let has_data = |node: &NodeId| is_released || volume.has_data_on(node);
    let others = holds::nodes_in_use(view, volume).into_iter().filter(|it| *it != chosen && has_data(it));
    let tasks = others.flat_map(|node| view.tasks().by_node(node));

    let mut running = tasks.filter(|it| it.is_placed() && it.desired <= TaskState::Running);
    let user =
        running.find(|task| affinity::of(view, task).iter().any(|it| it.is_mounted && it.name == volume.id));
    let Some(task) = user else { return Ok(()) };

    Err(Error::Precondition(format!(
        "service {} runs with {} on another node: stop it first, with \"{}\"",
        task.service_annotations.name,
        listing::subject(volume),
        listing::stop_command(view, task)
    )))
}
