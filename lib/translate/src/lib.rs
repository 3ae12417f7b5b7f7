//! Translates a Compose project into the specs of a stack. See `docs/internals/stacks.md`.
//!
//! Compose assumes one machine. Wherever that matters, the translation makes a *decision*, which it words for the user.
//!
//! Invariant: the result does not depend on who translates, and on the folder only for what is used in place.

mod affinity;
mod builds;
mod container;
mod data;
mod dependencies;
mod deploy;
mod extension;
mod folders;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod hooks;
mod keys;
mod mounts;
mod names;
mod namespaces;
mod networks;
mod one_service;
mod own_settings;
mod packing;
mod places;
mod pre_start;
mod project_files;
mod storage;
pub mod traefik;
mod tree;
mod volumes_from;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use compose::{Diagnostic, Node, Project};
use proto::decisions::{Decision, Decisions};
use proto::model::{
    Annotations, DataKind, DataSpec, STACK_IMAGE_LABEL, STACK_LABEL, ServiceSpec, StackService, TaskSpec,
};
use proto::stack::{self, DeployStackRequest};

use self::dependencies::Dependencies;
use self::networks::Links;
use self::project_files::{ProjectFiles, Shipment, is_relative};
pub use builds::{Build, BuildSecret, BuildSource, NamedContext, is_built};
pub use extension::{SCHEMA, SECTION, check_settings};
pub use folders::Folders;
pub use names::{service as service_name, undeclared_volumes};
pub use packing::LargeFolder;
pub use places::locate;
pub use tree::FileTree;

type Result<T> = std::result::Result<T, Diagnostic>;

pub struct Translation {
    pub request: DeployStackRequest,
    /// The key in the project from which each service comes, by the name of the service.
    pub keys: BTreeMap<String, String>,
    /// Each comes after its bases.
    pub builds: Vec<Build>,
    pub large_folders: Vec<LargeFolder>,
    pub decisions: Decisions,
}

/// Reads the project's mounted files, secrets and configs from `tree`. Ignores the key `build` unless it `may_build`.
pub fn translate(
    project: &Project,
    tree: &dyn FileTree,
    folders: &Folders,
    may_build: bool,
    warn: &mut dyn FnMut(Diagnostic),
) -> Result<Translation> {
    // An alias or `extends` repeats a value in several services.
    let mut seen = HashSet::new();
    let warn = &mut |warning: Diagnostic| {
        if seen.insert(warning.clone()) {
            warn(warning);
        }
    };
    keys::check(project, may_build, warn)?;
    extension::check_places(project, warn)?;

    let root = project.root();
    let stack = root.text_of("name").unwrap_or_default();
    let mut context = Context {
        project,
        tree,
        stack,
        warn,
        decisions: Decisions::default(),
        creatable_paths: BTreeSet::new(),
        route_data: BTreeSet::new(),
    };
    names::announce_changes(&mut context);
    let builds = if may_build { builds::all(&mut context)? } else { Vec::new() };
    let networks = networks::specs(&mut context)?;
    let files = ProjectFiles::read(&mut context, folders)?;
    let (links, dependencies) = (Links::of(root), Dependencies::of(root));
    let mut services = Vec::new();
    let mut keys = BTreeMap::new();
    for (key, node) in root.entries("services") {
        let service = Service { key, node, name: context.service_name(key) };
        let mut main = service.translate(&mut context, &files, &links, &dependencies)?;
        affinity::declare(&mut context, key, &mut main.spec);

        let jobs = pre_start::jobs(&mut context, &service, &mut main.spec)?;
        for translated in jobs.into_iter().chain([main]) {
            keys.insert(translated.name().to_owned(), key.clone());
            services.push(translated);
        }
    }
    announce_traefik_labels(&mut context);

    let Shipment { configs, large_folders, folders } = files.into_shipment(&context);
    let data = Vec::from_iter(data::specs(&context)?.into_iter().chain(configs));
    let of_kind = |kind| data.iter().filter(move |spec: &&DataSpec| spec.kind == kind);
    let section = extension::of_stack(root)?;
    let request = DeployStackRequest {
        name: stack.into(),
        spec: Some(stack::StackSpec {
            services: services.iter().map(Into::into).collect(),
            networks: networks.iter().map(Into::into).collect(),
            storage: storage::spec(root)?.to_wire(),
            one_node: section.one_node,
            image_updates: section.image_updates.map(Into::into),
            ..stack::StackSpec::default()
        }),
        secrets: of_kind(DataKind::Secret).map(Into::into).collect(),
        configs: of_kind(DataKind::Config).map(Into::into).collect(),
        folders,
        creatable_paths: context.creatable_paths.into_iter().collect(),
        inactive_services: project.inactive_services().iter().map(|key| names::service(stack, key)).collect(),
        inactive_resources: Some(names::inactive_resources(project)),
        ..DeployStackRequest::default()
    };
    Ok(Translation { request, keys, builds, large_folders, decisions: context.decisions })
}

fn announce_traefik_labels(context: &mut Context<'_>) {
    for (key, conversion) in traefik::convert(context.project, traefik::Setup::default()) {
        let decision = Decision {
            one: "its labels need a running Traefik",
            many: "their labels need a running Traefik",
            alternative: &conversion.advice(),
        };
        context.decisions.add(&key, decision);
    }
}

/// Returns whether the project mounts a relative path or one in its directory, so that its translation depends on [`Folders`].
pub fn mounts_own_files(project: &Project) -> bool {
    let is_inside = |path: &str| Path::new(path).starts_with(project.directory());
    let mut mounts = project.root().entries("services").flat_map(|(_, service)| service.items("volumes"));
    mounts.any(|mount| is_relative(mount) || mount.text_of("source").is_some_and(is_inside))
}

struct Context<'a> {
    project: &'a Project,
    tree: &'a dyn FileTree,
    stack: &'a str,
    warn: &'a mut dyn FnMut(Diagnostic),
    decisions: Decisions,
    creatable_paths: BTreeSet<String>,
    /// The keys of the secrets and configs that routes use. No container needs to get them.
    route_data: BTreeSet<(DataKind, String)>,
}

impl<'a> Context<'a> {
    const fn root(&self) -> &'a Node {
        self.project.root()
    }

    /// Reads a text file that the key at `place` names.
    fn read_text(&self, path: &Path, place: &Node) -> Result<String> {
        self.tree.read(path).map_err(|error| place.says(format!("cannot read {}: {error}", path.display())))
    }

    fn service_name(&self, key: &str) -> String {
        names::service(self.stack, key)
    }

    /// Returns a network, volume, secret or config by its key, with its name in the swarm.
    fn object(&self, section: &str, key: &str) -> (String, Option<&'a Node>) {
        let node = self.root().at(&[section, key]);
        (node.map_or_else(|| key.into(), |node| names::object(section, node)), node)
    }

    /// The `labels` of `node`, and the one of the stack.
    fn labels(&self, node: Option<&Node>) -> BTreeMap<String, String> {
        let mut labels = node.map(|node| node.pairs_of("labels")).unwrap_or_default();
        labels.insert(STACK_LABEL.into(), self.stack.into());
        labels
    }

    fn annotations(&self, section: &str, node: &Node) -> Annotations {
        Annotations { name: names::object(section, node), labels: self.labels(Some(node)).into() }
    }
}

struct Service<'a> {
    /// The name in the project.
    key: &'a str,
    /// The name in the swarm.
    name: String,
    node: &'a Node,
}

impl<'a> Service<'a> {
    fn translate(
        &self,
        context: &mut Context<'a>,
        files: &ProjectFiles,
        links: &Links<'_>,
        dependencies: &Dependencies<'_>,
    ) -> Result<StackService> {
        let mut task =
            TaskSpec { container: container::spec(context, self.key, self.node)?, ..TaskSpec::default() };
        data::grant(context, self, &mut task.container)?;
        mounts::add(context, self, files, &mut task.container)?;
        networks::attach(context, self, links, &mut task)?;
        deploy::limit(self.node, &mut task)?;

        let (settings, mut labels) = extension::of_service(self.node)?;
        labels.insert(STACK_LABEL.into(), context.stack.into());
        labels.insert(STACK_IMAGE_LABEL.into(), task.container.image.clone());

        let mode = deploy::mode(context, self, dependencies.waiter_for(self.key))?;
        let restart = deploy::restart_policy(self.node, mode)?;
        let has_default_restart = restart.is_none();
        task.restart = restart.unwrap_or_else(|| deploy::default_restart_policy(mode));
        if has_default_restart && !mode.is_job() {
            context.decisions.add(self.key, deploy::RESTARTED_AFTER_FAILURES);
        }
        let (update, rollback) = deploy::update_configs(context, self.node, mode)?;
        let mut spec = ServiceSpec {
            annotations: Annotations { name: self.name.clone(), labels: labels.into() },
            mode,
            update,
            rollback: rollback.map(Box::new),
            endpoint: deploy::endpoint_mode(self.node)?,
            ports: networks::ports(context, self, &task)?,
            task: Arc::new(task),
            dependencies: dependencies.of_service(context, self.key),
            ..settings.spec
        };
        own_settings::apply(context, self, settings.task, &mut spec);

        Ok(StackService {
            spec,
            has_default_restart,
            restarts_with: dependencies.restarts_with(context, self.node),
        })
    }
}

/// Parses the text of `key`, if it has one.
fn parsed<T: FromStr>(node: &Node, key: &str, expected: &str) -> Result<Option<T>> {
    let value = node.get(key).filter(|value| value.text() != Some(""));
    value.map(|value| parse(value, value.text().unwrap_or_default(), expected)).transpose()
}

fn parse<T: FromStr>(place: &Node, text: &str, expected: &str) -> Result<T> {
    text.parse().map_err(|_| place.says(format!("expected {expected}, found {text:?}")))
}

/// Reads the text of `key` as one of the `words`, in any letter case and with `_` for `-`.
fn choice<T: Copy>(node: &Node, key: &str, words: &[(&str, T)]) -> Result<Option<T>> {
    let (Some(place), Some(text)) = (node.get(key), node.text_of(key)) else { return Ok(None) };
    let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(&text.replace('_', "-")));
    found.map(|(_, value)| Some(*value)).ok_or_else(|| {
        let words = Vec::from_iter(words.iter().map(|(word, _)| *word)).join(", ");
        place.says(format!("expected one of {words}, found {text:?}"))
    })
}

/// Reads a number or a size that must not be negative.
fn amount(node: &Node, key: &str) -> Result<Option<u64>> {
    let Some((place, number)) = node.get(key).zip(node.integer_of(key)) else { return Ok(None) };
    u64::try_from(number).map(Some).map_err(|_| place.says(format!("{number} is negative")))
}

fn is_set(node: &Node, key: &str) -> bool {
    node.bool_of(key) == Some(true)
}

#[cfg(test)]
mod tests;
