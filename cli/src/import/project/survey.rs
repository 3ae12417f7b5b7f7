//! Observes a project in Docker, and finds out whether this swarm can run it. It changes nothing.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use compose::{Node, Project};
use docker_json::answer::volume::Volume;
use proto::model::ServiceSpec;
use proto::stack::{DeployStackRequest, ProjectName};

use super::container::Container;
use super::image::{self, ImageSource};
use super::plan::{self, Plan, Service, View};
use super::record::Record;
use super::stack;
use crate::command::stack::deploy;
use crate::import::api::engine::VolumeList;
use crate::import::api::node::{self, Info};
use crate::import::machine::Machine;
use crate::import::volumes::Target;
use crate::import::{Import, exists};

pub enum Survey {
    HasMoved,
    CannotMove { obstacles: Vec<String> },
    CanMove(Box<Ready>),
}

/// A move that nothing is in the way of.
pub struct Ready {
    pub(super) machine: Machine,
    pub(super) plan: Plan,
    pub(super) request: DeployStackRequest,
    /// One for each service of the request.
    pub(super) images: Vec<ImageSource>,
}

impl Survey {
    /// `own_name` is the name in the files, if the user has given another one.
    pub async fn of(import: &Import, project: &Project, own_name: Option<ProjectName>) -> Result<Self> {
        let name = name_of(project);
        let machine = this_machine(import).await?;
        if let Some(survey) = Self::of_earlier(import, name).await? {
            return Ok(survey);
        }

        let mut request = Box::pin(deploy::request_in_place(&import.client, project)).await?;
        request.project = own_name;
        request.is_import = true;

        let services = services(project, &request)?;
        let containers = Container::list(import, name).await?;
        let volumes = docker_volumes(import).await?;
        let in_place = request.folders.iter().filter(|folder| !folder.host_path.is_empty());
        let folders = Vec::from_iter(in_place.map(|folder| PathBuf::from(&folder.host_path)));
        let view = View {
            project: name,
            machine: &machine,
            services: &services,
            folders: &folders,
            containers: &containers,
            volumes: &volumes,
            real_path: &real_path,
        };

        let mut plan = plan::plan(&view);
        check_volumes(import, &mut plan).await?;
        let images = Box::pin(choose_images(import, &view, &mut request, &mut plan)).await;
        if plan.obstacles.is_empty() {
            // Its warnings are about the volumes that the move copies, and the containers that it stops.
            let trial = DeployStackRequest { dry_run: true, ..request.clone() };
            let verdict = Box::pin(deploy::ask(&import.client, project, trial)).await;
            plan.obstacles.extend(verdict.err().map(|error| format!("{error:#}")));
        }

        if !plan.obstacles.is_empty() {
            return Ok(Self::CannotMove { obstacles: plan.obstacles });
        }
        Ok(Self::CanMove(Box::new(Ready { machine, plan, request, images })))
    }

    pub fn print(&self, name: &str) -> Result<()> {
        let (verdict, details) = match self {
            Self::HasMoved => ("has moved", &[][..]),
            Self::CannotMove { obstacles } => ("cannot move", &obstacles[..]),
            Self::CanMove(ready) => ("can move", &ready.plan.notes[..]),
        };

        try_println!("{name}: {verdict}")?;
        Ok(details.iter().try_for_each(|line| try_println!("  {line}"))?)
    }

    /// Returns the verdict if an import or a deploy has come before.
    async fn of_earlier(import: &Import, name: &str) -> Result<Option<Self>> {
        let has_stack = stack::exists(import, name).await?;
        let obstacle = match Record::find(import, name).await? {
            Some(record) if has_stack && record.is_copied(import).await? => return Ok(Some(Self::HasMoved)),
            Some(_) => "an earlier import has stopped it: start it again with --undo",
            None if has_stack => "this swarm has a stack of that name",
            None => return Ok(None),
        };
        Ok(Some(Self::CannotMove { obstacles: vec![obstacle.into()] }))
    }
}

pub fn name_of(project: &Project) -> &str {
    project.root().text_of("name").unwrap_or_default()
}

pub(super) async fn this_machine(import: &Import) -> Result<Machine> {
    let docker: Info = import.docker.get(&["info"]).json().await?;
    ensure!(
        import.client.is_manager().await,
        "this node is not the manager of a swarm: create one with \"swarmctl swarm init\""
    );

    let ours: Info = import.client.engine().get(&["info"]).json().await?;
    ensure!(
        docker.swarm.node_id != ours.swarm.node_id,
        "--from names swarmd's socket, not Docker's; a project that Compose runs on swarmd needs only \
         \"docker compose stop\" and \"swarmctl stack deploy --in-place\""
    );

    let node: node::Node = import.client.engine().get(&["nodes", &ours.swarm.node_id]).json().await?;
    Ok(Machine {
        name: node.description.hostname,
        node: node.id,
        docker_node: docker.swarm.node_id,
        docker_root: docker.root_dir,
    })
}

/// The request has the services in the order of the project.
fn services(project: &Project, request: &DeployStackRequest) -> Result<Vec<Service>> {
    let root = project.root();
    let translated = request.spec.iter().flat_map(|spec| &spec.services);

    let mut depths = BTreeMap::new();
    let mut services = Vec::new();
    for ((key, _), service) in root.entries("services").zip(translated) {
        let spec = ServiceSpec::try_from(service.spec.clone().unwrap_or_default());
        let spec = spec.with_context(|| format!("service {key}"))?;
        services.push(Service {
            key: key.clone(),
            name: spec.annotations.name,
            mode: spec.mode,
            container: spec.task.container.clone(),
            depth: depth(root, key, &mut depths),
        });
    }
    Ok(services)
}

/// A project with a circle of dependencies does not load.
fn depth<'a>(root: &'a Node, key: &'a str, known: &mut BTreeMap<&'a str, usize>) -> usize {
    if let Some(depth) = known.get(key) {
        return *depth;
    }

    let dependencies =
        root.at(&["services", key]).into_iter().flat_map(|service| service.entries("depends_on"));
    let found = dependencies.map(|(other, _)| depth(root, other, known) + 1).max().unwrap_or(0);
    known.insert(key, found);
    found
}

/// A path that this user may not read counts as existing.
fn real_path(path: &str) -> Option<PathBuf> {
    match std::fs::canonicalize(path) {
        Ok(real) => Some(real),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(_) => Some(path.into()),
    }
}

async fn docker_volumes(import: &Import) -> Result<BTreeMap<String, Volume>> {
    let listed: VolumeList = import.docker.get(&["volumes"]).json().await?;
    Ok(listed.volumes.into_iter().map(|volume| (volume.name.clone(), volume)).collect())
}

async fn check_volumes(import: &Import, plan: &mut Plan) -> Result<()> {
    for transfer in &plan.transfers {
        if !matches!(transfer.target(import).await?, Target::Free) {
            plan.obstacles.push(transfer.conflict());
        }
    }

    for name in &plan.external {
        if !exists(import.client.engine(), &["volumes", name]).await? {
            plan.obstacles.push(format!(
                "Docker's volume {name} has a driver or options: create it in the same way with \"swarmctl volume create\""
            ));
        }
    }
    Ok(())
}

async fn choose_images(
    import: &Import,
    view: &View<'_>,
    request: &mut DeployStackRequest,
    plan: &mut Plan,
) -> Vec<ImageSource> {
    let translated = request.spec.iter_mut().flat_map(|spec| &mut spec.services);

    let mut sources = Vec::new();
    for (Service { key, .. }, service) in view.services.iter().zip(translated) {
        let task = service.spec.get_or_insert_default().task.get_or_insert_default();
        let running = view.containers_of(key).first().map(|container| container.image_id());

        match image::choose(import, task, running).await {
            Ok(ImageSource::Registry) => sources.push(ImageSource::Registry),
            Ok(source) => {
                plan.notes
                    .push(format!("the image of {key} is copied from Docker, since no registry provides it"));
                sources.push(source);
            }
            Err(error) => plan.obstacles.push(format!("{key}: {error:#}")),
        }
    }
    sources
}
