//! Checks the request to deploy a stack. An error names the object that it is about.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{Annotations, DataSpec, STACK_LABEL, StackService, StackSpec};
use proto::volume::ProjectFolder;
use proto::{stack, wire};

use super::{annotations, data as data_checks, limits, network, service};
use crate::error::Error;

/// A deploy writes its revision and its changed secrets and configs into one entry of the log, which holds 4 MiB.
const MAX_SPEC_BYTES: usize = 1 << 20;
const MAX_DATA_BYTES: usize = 2560 << 10;

pub fn name(name: &str) -> Result<(), Error> {
    annotations::service_name("name", name)
}

/// Gives each object the label of the stack, and puts each service after its dependencies.
pub fn spec(stack: &str, spec: stack::StackSpec) -> Result<StackSpec, Error> {
    limits::size("spec", prost::Message::encoded_len(&spec), MAX_SPEC_BYTES)?;
    limits::count("spec.services", spec.services.len())?;
    limits::count("spec.networks", spec.networks.len())?;
    limits::length("spec.directory", &spec.directory)?;
    let (mut members, mut services, mut networks) = (Members::new(stack), BTreeMap::new(), Vec::new());
    for stack::StackService { spec, has_default_restart, restarts_with } in spec.services {
        let name = name_in(spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
        let mut spec = service::check(spec).map_err(|error| error.about("service", &name))?;
        members.add("service", &mut spec.annotations)?;
        services.insert(name, StackService { spec, has_default_restart, restarts_with });
    }
    for spec in spec.networks {
        let name = name_in(spec.annotations.as_ref());
        let mut spec = network::check(Some(spec)).map_err(|error| error.about("network", &name))?;
        members.add("network", &mut spec.annotations)?;
        networks.push(spec);
    }
    networks.sort_by(|a, b| a.annotations.name.cmp(&b.annotations.name));
    let storage = spec.storage.unwrap_or_default().try_into()?;
    Ok(StackSpec {
        services: in_start_order(services)?,
        networks,
        storage,
        one_node: spec.one_node,
        home: None,
        directory: spec.directory,
        image_updates: spec.image_updates.map(TryInto::try_into).transpose()?,
    })
}

/// Gives each secret and config the label of the stack.
pub fn data(
    stack: &str,
    secrets: Vec<wire::SecretSpec>,
    configs: Vec<wire::ConfigSpec>,
) -> Result<Vec<DataSpec>, Error> {
    limits::count("secrets", secrets.len())?;
    limits::count("configs", configs.len())?;
    let secrets = secrets.into_iter().map(|spec| data_checks::spec(Some(spec)));
    let configs = configs.into_iter().map(|spec| data_checks::spec(Some(spec)));
    let mut all = secrets.chain(configs).collect::<Result<Vec<_>, _>>()?;
    let mut members = Members::new(stack);
    for spec in &mut all {
        data_checks::of_stack(spec).map_err(|error| error.about(spec.kind.name(), &spec.annotations.name))?;
        members.add(spec.kind.name(), &mut spec.annotations)?;
    }
    let bytes = all.iter().map(|spec| spec.data.expose().len()).sum();
    limits::size("the content of the stack's secrets, configs and files", bytes, MAX_DATA_BYTES)?;
    Ok(all)
}

/// Checks what the client says about the paths that the project mounts.
pub fn folders(folders: &[ProjectFolder], creatable_paths: &[String]) -> Result<(), Error> {
    limits::count("folders", folders.len())?;
    limits::count("creatable_paths", creatable_paths.len())?;
    for ProjectFolder { path, name, host_path, .. } in folders {
        [path, name, host_path].into_iter().try_for_each(|text| limits::length("folders", text))?;
    }
    Ok(())
}

fn name_in(annotations: Option<&wire::Annotations>) -> String {
    annotations.map(|annotations| annotations.name.clone()).unwrap_or_default()
}

struct Members<'a> {
    stack: &'a str,
    names: BTreeSet<(&'static str, String)>,
}

impl<'a> Members<'a> {
    const fn new(stack: &'a str) -> Self {
        Self { stack, names: BTreeSet::new() }
    }

    fn add(&mut self, kind: &'static str, annotations: &mut Annotations) -> Result<(), Error> {
        let name = &annotations.name;
        if !self.names.insert((kind, name.to_ascii_lowercase())) {
            return Err(
                Error::Precondition(format!("the stack has two {kind}s of this name")).about(kind, name)
            );
        }
        annotations.labels.insert(STACK_LABEL.into(), self.stack.into());
        Ok(())
    }
}

/// Sorts the services by the length of their longest chain of dependencies, and then by name.
fn in_start_order(mut waiting: BTreeMap<String, StackService>) -> Result<Vec<StackService>, Error> {
    let mut dependents: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut unmet: BTreeMap<String, usize> = BTreeMap::new();
    for (name, service) in &waiting {
        for dependency in service.spec.dependencies.iter().filter(|it| waiting.contains_key(&it.service)) {
            dependents.entry(dependency.service.clone()).or_default().push(name.clone());
            *unmet.entry(name.clone()).or_default() += 1;
        }
    }
    let mut ready = BTreeSet::from_iter(waiting.keys().filter(|name| !unmet.contains_key(*name)).cloned());
    let mut ordered = Vec::new();
    while !ready.is_empty() {
        for name in std::mem::take(&mut ready) {
            ordered.extend(waiting.remove(&name));
            for dependent in dependents.remove(&name).unwrap_or_default() {
                let count = unmet.entry(dependent.clone()).or_default();
                *count -= 1;
                ready.extend((*count == 0).then_some(dependent));
            }
        }
    }
    match waiting.keys().next() {
        Some(name) => Err(Error::Precondition("its dependencies form a cycle".into()).about("service", name)),
        None => Ok(ordered),
    }
}
