//! Finds what a build uses besides its context: named contexts, secrets, and the images of other builds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::Node;
use dockerfile::Dockerfile;
use proto::model::{ImageReference, Sensitive};

use super::BuildSource;
use crate::{Context, Result, names};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedContext {
    Image(String),
    Folder(PathBuf),
    Url(String),
}

/// A secret is read only when its image is built, so a deploy without a build does not need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BuildSecret {
    File(PathBuf),
    Variable { name: String, value: Option<Sensitive<String>> },
}

pub(super) fn contexts(
    context: &Context<'_>,
    build: &Node,
    source: &BuildSource,
) -> Result<BTreeMap<String, NamedContext>> {
    let mut contexts = BTreeMap::new();
    for (name, node) in build.entries("additional_contexts") {
        let named = named_context(context, node)?;
        if matches!((&named, source), (NamedContext::Folder(_), BuildSource::Remote { .. })) {
            return Err(node.says("a folder cannot be added to a context that is a URL"));
        }
        contexts.insert(name.clone(), named);
    }
    Ok(contexts)
}

fn named_context(context: &Context<'_>, node: &Node) -> Result<NamedContext> {
    let text = node.text().unwrap_or_default();
    if let Some(key) = text.strip_prefix("service:") {
        let missing =
            || node.says(format!("the project has no service {key}; if it has a profile, add --profile"));
        let service = context.root().at(&["services", key]).ok_or_else(missing)?;
        return Ok(NamedContext::Image(names::image(context.stack, key, service)));
    }

    match text.split_once("://") {
        Some(("docker-image", image)) => Ok(NamedContext::Image(image.into())),
        Some(("http" | "https" | "git", _)) => Ok(NamedContext::Url(text.into())),
        None if Path::new(text).is_absolute() => Ok(NamedContext::Folder(text.into())),
        _ => Err(node.says(format!(
            "expected a folder, service:<name>, docker-image://<image> or a URL with https, http or git, found {text:?}"
        ))),
    }
}

pub(super) fn secrets(context: &Context<'_>, build: &Node) -> Result<BTreeMap<String, BuildSecret>> {
    let mut secrets = BTreeMap::new();
    for grant in build.items("secrets") {
        let key = grant.text_of("source").unwrap_or_default();
        let id = grant.text_of("target").unwrap_or(key);
        if id.contains([',', '=', '"']) {
            return Err(grant.says(format!("the id {id:?} must have no comma, equals sign or quote")));
        }

        let setting = |name| context.root().at(&["secrets", key, name])?.text();
        let secret = if let Some(name) = setting("environment") {
            let value = context.project.variable_of("secrets", key);
            BuildSecret::Variable { name: name.into(), value: value.map(|it| Sensitive::new(it.to_owned())) }
        } else if let Some(path) = setting("file") {
            BuildSecret::File(path.into())
        } else {
            return Err(grant.says(format!(
                "a build cannot read the swarm's secrets: give the secret {key} a \"file\" or an \"environment\""
            )));
        };
        secrets.insert(id.to_owned(), secret);
    }
    Ok(secrets)
}

/// Returns those of the `built` images that the build of `image` uses, by their names in its Dockerfile. An image that is
/// built on an earlier version of itself is not its own base.
pub(super) fn bases(
    image: &str,
    build: &Node,
    source: &BuildSource,
    contexts: &BTreeMap<String, NamedContext>,
    built: &BTreeMap<&str, String>,
) -> BTreeMap<String, String> {
    let mut references = BTreeMap::new();
    if let BuildSource::Folder { dockerfile, .. } = source {
        let dockerfile = Dockerfile::parse(dockerfile, &build.pairs_of("args"));
        let names = dockerfile.images_for(build.text_of("target"));
        let unreplaced = names.into_iter().filter(|name| !contexts.contains_key(*name));
        references.extend(unreplaced.map(|name| (name.to_owned(), name.to_owned())));
    }
    for (name, context) in contexts {
        if let NamedContext::Image(reference) = context {
            references.insert(name.clone(), reference.clone());
        }
    }

    let find =
        |reference: &str| built.values().find(|other| *other != image && is_same_image(other, reference));
    references.into_iter().filter_map(|(name, reference)| Some((name, find(&reference)?.clone()))).collect()
}

fn is_same_image(a: &str, b: &str) -> bool {
    a.parse::<ImageReference>().is_ok_and(|a| Ok(a) == b.parse())
}
