//! Sets and removes environment variables in the specs of a stack. Its errors quote no value, which may be a password.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{StackService, StackSpec};
use proto::printable;
use proto::stack::SetEnvironmentRequest;

use crate::error::{Error, enumerate};
use crate::features::stacks::compare::variable;
use crate::rules::validate::{self, limits};

const MAX_DESCRIPTION_BYTES: usize = 200;
/// Bounds the work for a request, whose values each service may get.
const MAX_REQUEST_BYTES: usize = 128 << 10;

/// Returns the names of the services that have changed.
pub(super) fn apply(
    spec: &mut StackSpec,
    request: &SetEnvironmentRequest,
) -> Result<BTreeSet<String>, Error> {
    check(spec, request)?;

    let mut edited = BTreeSet::new();
    for service in &mut spec.services {
        let is_named = request.services.iter().any(|name| name == service.name());
        if !is_named && !request.services.is_empty() {
            continue;
        }

        let env = environment(service, request, is_named);
        if env != service.spec.task.container.env {
            Arc::make_mut(&mut service.spec.task).container.env = env;
            edited.insert(service.name().to_owned());
        }
    }
    validate::stack_spec(&request.name, (&*spec).into())?;
    Ok(edited)
}

/// Describes the edit in the stack's history.
pub(super) fn describe(request: &SetEnvironmentRequest) -> String {
    let set = request.values.keys().map(|name| format!("set {name}"));
    let removed = request.removed.iter().map(|name| format!("unset {name}"));
    printable::abridged_to(&enumerate(&Vec::from_iter(set.chain(removed))), MAX_DESCRIPTION_BYTES)
        .into_owned()
}

/// Only a service that the request names gets variables that it lacks.
fn environment(service: &StackService, request: &SetEnvironmentRequest, is_named: bool) -> Vec<String> {
    let entry = |(name, value): (&String, &String)| format!("{name}={value}");
    let mut env = service.spec.task.container.env.clone();
    env.retain(|old| !request.removed.iter().any(|name| name == variable(old)));

    for old in &mut env {
        if let Some(new) = request.values.get_key_value(variable(old)) {
            *old = entry(new);
        }
    }
    if is_named {
        env.extend(request.values.iter().filter(|(name, _)| !has(service, name)).map(entry));
    }
    env
}

fn has(service: &StackService, name: &str) -> bool {
    service.spec.task.container.env.iter().any(|entry| variable(entry) == name)
}

fn check(spec: &StackSpec, request: &SetEnvironmentRequest) -> Result<(), Error> {
    let SetEnvironmentRequest { name: stack, services, values, removed } = request;
    limits::size("the request", prost::Message::encoded_len(request), MAX_REQUEST_BYTES)?;
    limits::count("variables", values.len() + removed.len())?;

    if let Some(unknown) = services.iter().find(|name| spec.services.iter().all(|it| it.name() != *name)) {
        return Err(Error::Precondition(format!(
            "the current revision of stack {stack} has no service {unknown:?}: use \"swarmctl service update\""
        )));
    }
    if let Some(name) = removed.iter().find(|name| values.contains_key(*name)) {
        return Err(Error::invalid("variable", variable(name), "either set it or remove it"));
    }

    for name in values.keys().chain(removed) {
        if name.is_empty() || name.contains(|c: char| c == '=' || c.is_whitespace() || c.is_control()) {
            return Err(Error::invalid(
                "variable",
                variable(name),
                "give a name without spaces and without =",
            ));
        }
    }

    // A misspelled name must not look like a success.
    match values.keys().find(|name| services.is_empty() && !spec.services.iter().any(|it| has(it, name))) {
        Some(name) => Err(Error::Precondition(format!(
            "no service of stack {stack} has the variable {name}: to add it, choose a service (--service)"
        ))),
        None => Ok(()),
    }
}
