//! Refuses a new stack whose name was probably meant as a service.
//!
//! `docker compose up worker` starts one service, but the argument of `stack up` names the stack. A second copy of the
//! whole project would start, and share each volume that has a fixed name.

use proto::model::StackSpec;
use proto::stack::ProjectName;
use raft_store::Tables;

use super::members::Members;
use crate::error::Error;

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

fn exists(tables: &Tables, stack: &str) -> bool {
    tables.stacks().by_name(stack).is_some() || !Members::of(tables, stack).services.is_empty()
}
