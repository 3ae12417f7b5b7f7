//! Refuses a deploy that has probably got the wrong stack's name.

use std::collections::BTreeSet;

use proto::model::{StackService, StackSpec};
use proto::stack::ProjectName;
use raft_store::Tables;

use super::history;
use super::members::Members;
use crate::error::{Error, enumerate};

/// `docker compose up worker` starts one service, but the argument of `stack up` names the stack. A second copy of the
/// whole project would start, and share each volume that has a fixed name.
///
/// `project` is the name that the project has without the argument `name`, if there was one.
pub fn check_name(
    tables: &Tables,
    name: &str,
    spec: &StackSpec,
    project: Option<&ProjectName>,
) -> Result<(), Error> {
    let Some(project) = project.filter(|project| project.name != name) else { return Ok(()) };
    let namesake = format!("{name}_{name}");
    if !spec.services.iter().any(|service| service.name() == namesake) || exists(tables, name) {
        return Ok(());
    }

    // `stack deploy -c traefik.yml traefik` is the usual form for Docker's swarm.
    if project.is_incidental && !exists(tables, &project.name) {
        return Ok(());
    }

    Err(Error::Precondition(format!(
        "{name} is a service of project {}, but this argument names the stack, so all services would start in a new \
         stack {name}: leave it out to deploy the project, which restarts only what has changed, or use \"swarmctl stack \
         start {name}\"; if you want a stack {name}, set COMPOSE_PROJECT_NAME={name}",
        project.name
    )))
}

/// For a stack that is named after its directory. Many projects keep their files in a folder such as `docker`, and one
/// would take over the services and the data of another.
pub fn check_directory(
    tables: &Tables,
    name: &str,
    spec: &StackSpec,
    inactive_services: &BTreeSet<String>,
) -> Result<(), Error> {
    let current = tables.stacks().by_name(name).and_then(|stack| history::current(tables, stack));
    let Some(deployed) = current.map(|revision| &revision.spec) else { return Ok(()) };
    if deployed.directory.is_empty() || deployed.directory == spec.directory {
        return Ok(());
    }

    let is_kept =
        |name: &&str| inactive_services.contains(*name) || spec.services.iter().any(|it| it.name() == *name);
    let names = deployed.services.iter().map(StackService::name);
    let lost = Vec::from_iter(names.filter(|name| !is_kept(name)).map(String::from));
    if lost.is_empty() {
        return Ok(());
    }
    Err(Error::Precondition(format!(
        "stack {name} was deployed from {}, and has services that this project lacks ({}): if this is another project, \
         give it its own \"name:\"; if it is the same, confirm that with COMPOSE_PROJECT_NAME={name}",
        deployed.directory,
        enumerate(&lost)
    )))
}

fn exists(tables: &Tables, stack: &str) -> bool {
    tables.stacks().by_name(stack).is_some() || !Members::of(tables, stack).services.is_empty()
}
