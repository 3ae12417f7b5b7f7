//! Finds the paths that a project mounts, and the mounts that mean the same folder by another spelling.
//!
//! Invariant: a folder that somebody writes to has one copy, whether mounts name it directly or through a symlink. If they also
//! name it by an absolute path, it has none.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::Node;
use folder_copy::Kind;

use crate::folders::{Folders, InPlace, absolute, relative, within};
use crate::{Context, Result, is_set};

/// A path that mounts name.
#[derive(Clone)]
pub(super) struct Source<'a> {
    /// One of these mounts, for messages.
    pub mount: &'a Node,
    pub is_written: bool,
    /// A mount names it by an absolute path.
    is_absolute: bool,
    /// The services with these mounts, by their keys.
    services: BTreeMap<&'a str, &'a Node>,
}

#[derive(Default)]
pub(super) struct Sources<'a> {
    /// The relative paths, made absolute. They include the paths with a volume that a mount reaches.
    pub relative: BTreeMap<PathBuf, Source<'a>>,
    /// The paths that lead through a symlink to a folder in `relative`, each with its spelling there.
    pub aliases: BTreeMap<PathBuf, PathBuf>,
    absolute: BTreeMap<PathBuf, Source<'a>>,
}

impl<'a> Source<'a> {
    const fn new(mount: &'a Node) -> Self {
        Self { mount, is_written: false, is_absolute: false, services: BTreeMap::new() }
    }
}

impl<'a> Sources<'a> {
    pub fn read(context: &Context<'a>, folders: &Folders) -> Result<Self> {
        let mut sources = Self::default();
        for (key, service) in context.root().entries("services") {
            for mount in service.items("volumes").iter().filter(|it| it.text_of("type") == Some("bind")) {
                sources.add(context, (key, service), mount)?;
            }
        }
        sources.share_with_tools(context);

        let copied = folders.copied().map(|path| absolute(path, context.project.directory()));
        let copied = Vec::from_iter(copied);
        sources.merge_aliases(context, folders, &copied);

        for copied in copied {
            let above = copied.ancestors().find_map(|path| sources.relative.get(path));
            let below = || within(&sources.relative, &copied).next().map(|(_, source)| source);
            if let Some(source) = above.or_else(below).cloned() {
                sources.relative.entry(copied).or_insert(source);
            }
        }
        Ok(sources)
    }

    fn add(&mut self, context: &Context<'_>, service: (&'a str, &'a Node), mount: &'a Node) -> Result<()> {
        let path = Path::new(mount.text_of("source").unwrap_or_default());
        let must_exist = mount.get("bind").and_then(|bind| bind.bool_of("create_host_path")) == Some(false);
        if is_relative(mount) && must_exist && !context.tree.exists(path) {
            return Err(mount.says(format!("{} does not exist", path.display())));
        }

        let sources = if is_of_project(context, mount) { &mut self.relative } else { &mut self.absolute };
        let source = sources.entry(path.into()).or_insert_with(|| Source::new(mount));
        source.is_written |= !is_set(mount, "read_only");
        source.is_absolute |= !is_relative(mount);
        source.services.extend([service]);
        Ok(())
    }

    /// A service whose profile is off may run at any time. The others must see what it writes into their folders.
    fn share_with_tools(&mut self, context: &Context<'a>) {
        let mounts = context.project.inactive_mounts().iter();
        for mount in mounts.filter(|it| it.text_of("type") == Some("bind") && !is_set(it, "read_only")) {
            let path = Path::new(mount.text_of("source").unwrap_or_default());
            let is_folder = || context.tree.metadata(path).map_or(true, |found| found.kind == Kind::Folder);
            // The whole project is a tool's workbench, and no folder that it shares.
            let is_part = is_of_project(context, mount) && !context.project.directory().starts_with(path);

            if is_part && self.relative.keys().any(|other| overlap(path, other)) && is_folder() {
                self.relative.entry(path.into()).or_insert_with(|| Source::new(mount)).is_written = true;
            }
        }
    }

    /// Gives a folder the spelling that its volume has, or else the one without symlinks.
    fn merge_aliases(&mut self, context: &Context<'_>, folders: &Folders, copied: &[PathBuf]) {
        let directory = context.project.directory();
        let real_directory = context.tree.resolve(directory);
        let plain = |path| absolute(&relative(&context.tree.resolve(path), &real_directory), directory);

        let paths = self.relative.keys().chain(copied);
        let plain = BTreeMap::from_iter(paths.map(|path| (path.clone(), plain(path))));
        if plain.iter().all(|(path, plain)| path == plain) {
            return;
        }

        for (path, source) in &self.relative {
            if copied.contains(path) || folders.in_place(&relative(path, directory), directory).is_some() {
                continue;
            }
            let own = &plain[path];

            let in_volumes = copied.iter().filter_map(|it| Some((it, own.strip_prefix(&plain[it]).ok()?)));
            let innermost = in_volumes.min_by_key(|(_, within)| within.components().count());
            let is_shared = self.relative.iter().any(|(other, its)| {
                other != path && overlap(own, &plain[other]) && (source.is_written || its.is_written)
            });
            let spelling = match innermost {
                Some((volume, within)) => absolute(within, volume),
                None if is_shared => own.clone(),
                None => continue,
            };
            if spelling != *path {
                self.aliases.insert(path.clone(), spelling);
            }
        }

        let moved =
            self.aliases.iter().filter_map(|(alias, path)| Some((path, self.relative.remove(alias)?)));
        for (path, alias) in Vec::from_iter(moved) {
            let source = self.relative.entry(path.clone()).or_insert_with(|| Source::new(alias.mount));
            source.is_written |= alias.is_written;
            source.services.extend(alias.services);
        }
    }

    /// Returns the folders that must be used in place, since tasks also reach them by an absolute path or have done so.
    ///
    /// # Errors
    /// Such a folder has a copy, or this machine is no node.
    pub fn also_absolute(&self, context: &Context<'_>, folders: &Folders) -> Result<Vec<InPlace>> {
        if self.absolute.is_empty() && folders.host_paths.is_empty() {
            return Ok(Vec::new());
        }
        let directory = context.project.directory();
        let real_directory = context.tree.resolve(directory);
        // A path above the project, such as the root that a monitor mounts, is not meant as one of its folders.
        let meet = |folder: &Path, host_path: &Path| {
            host_path.starts_with(folder)
                || (folder.starts_with(host_path) && host_path.starts_with(&real_directory))
        };
        let mounted = Vec::from_iter(self.absolute.iter().map(|(path, it)| (context.tree.resolve(path), it)));
        let recorded = Vec::from_iter(folders.host_paths.iter().map(|path| context.tree.resolve(path)));

        for path in folders.copied() {
            let real = context.tree.resolve(&absolute(path, directory));
            if let Some((_, source)) = mounted.iter().find(|(host_path, _)| meet(&real, host_path)) {
                return Err(source.mount.says(format!(
                    "the data of {} are in the volume {name}, which this absolute path does not show: write the path \
                     as a relative one; or run \"swarmctl stack stop\", copy the data into the project with \"swarmctl \
                     task cp -a\", and run \"swarmctl volume release {name}\"",
                    path.display(),
                    name = crate::names::project_files(context.stack, &path.to_string_lossy()),
                )));
            }
        }

        let mut found = Vec::new();
        for (path, source) in &self.relative {
            let folder = InPlace { path: relative(path, directory), host_path: path.clone() };
            if folders.has_copy_around(&folder.path) || folders.in_place(&folder.path, directory).is_some() {
                continue;
            }

            let real = context.tree.resolve(path);
            let is_recorded = recorded.iter().any(|host_path| meet(&real, host_path));
            let twin =
                mounted.iter().find(|(it, twin)| meet(&real, it) && (source.is_written || twin.is_written));
            match twin {
                _ if is_recorded => found.push(folder),
                Some(_) if folders.is_on_node => found.push(folder),
                Some((_, twin)) => {
                    return Err(twin.mount.says(format!(
                        "this is a path on a node, so it does not show the copy of {} that other mounts get: write it \
                         as a relative path, or deploy on the node that has it",
                        folder.path.display()
                    )));
                }
                None => {}
            }
        }
        Ok(found)
    }

    /// On a node, an absolute path means the folder itself, unless that has a copy already.
    pub fn absolute_on_node(&self, context: &Context<'_>, folders: &Folders) -> Vec<InPlace> {
        let directory = context.project.directory();
        let named = self.relative.iter().filter(|(_, source)| source.is_absolute && folders.is_on_node);
        let found =
            named.map(|(path, _)| InPlace { path: relative(path, directory), host_path: path.clone() });
        found
            .filter(|it| {
                !folders.has_copy_around(&it.path) && folders.in_place(&it.path, directory).is_none()
            })
            .collect()
    }

    /// Returns whether several services reach the file, and the project lets them all run on one node.
    pub fn is_shared_on_one_node(&self, file: &Path) -> bool {
        let reaching = file.ancestors().filter_map(|path| self.relative.get(path));
        let services = BTreeMap::from_iter(reaching.flat_map(|source| &source.services));

        let constraints = services.values().filter_map(|it| it.at(&["deploy", "placement"]));
        let constraints =
            constraints.map(|it| Vec::from_iter(it.items("constraints").iter().map(Node::text)));
        let mut constraints = Vec::from_iter(constraints.filter(|list| !list.is_empty()));
        constraints.dedup();

        services.len() > 1 && constraints.len() <= 1 && services.values().all(|it| has_one_task(it))
    }
}

/// Returns whether the mount means a file or folder of the project, as `./data` and `${PWD}/data` do.
pub(crate) fn is_of_project(context: &Context<'_>, mount: &Node) -> bool {
    let Some(source) = mount.get("source") else { return false };
    let path = Path::new(source.text().unwrap_or_default());
    let directory = context.project.directory();

    // A literal path that is not here may be meant for a node that has the project in the same place.
    let is_inside = directory.parent().is_some() && path.starts_with(directory);
    let has_variable = source.had_variable() || mount.had_variable();
    source.was_relative() || (is_inside && (has_variable || context.tree.exists(path)))
}

/// Returns whether the mount names its source by a relative path.
pub(crate) fn is_relative(mount: &Node) -> bool {
    mount.get("source").is_some_and(Node::was_relative)
}

pub(crate) fn has_one_task(service: &Node) -> bool {
    let deploy = service.get("deploy").unwrap_or(service);
    let replicas = deploy.integer_of("replicas").or(service.integer_of("scale")).unwrap_or(1);
    let is_global =
        deploy.text_of("mode").is_some_and(|mode| mode.to_ascii_lowercase().starts_with("global"));
    replicas <= 1 && !is_global
}

fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
