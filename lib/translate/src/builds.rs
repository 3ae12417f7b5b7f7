//! Translates the key `build`.

mod inputs;
mod order;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use compose::Node;
use proto::decisions::Decision;
use serde_json::json;

use super::{Context, FileTree, Result, amount, container, is_set, names};
pub use inputs::{BuildSecret, NamedContext};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// The name of the result.
    pub image: String,
    pub source: BuildSource,
    /// The parameters of the request to the Engine API.
    pub parameters: Vec<(&'static str, String)>,
    /// The `additional_contexts`, by name.
    pub contexts: BTreeMap<String, NamedContext>,
    /// By the id in the Dockerfile.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// The [`image`](Self::image) of each other build that this one uses, by its name in the Dockerfile.
    pub bases: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BuildSource {
    /// `dockerfile` is the text, and `ignore_file` has the patterns of the files that are left out.
    Folder {
        folder: PathBuf,
        dockerfile: String,
        ignore_file: PathBuf,
    },
    Remote {
        url: String,
        dockerfile: String,
    },
}

/// Returns whether the service's image is built. If its context is missing, a service with `image` can do without.
pub fn is_built(tree: &dyn FileTree, service: &Node) -> bool {
    let Some(build) = service.get("build") else { return false };
    let folder = Path::new(build.text_of("context").unwrap_or_default());
    let is_missing =
        folder.is_absolute() && !tree.exists(&folder.join(build.text_of("dockerfile").unwrap_or_default()));
    service.text_of("image").is_none() || !(is_missing || service.text_of("pull_policy") == Some("always"))
}

/// Returns one build for each image, in an order in which each comes after its bases.
pub(super) fn all(context: &mut Context<'_>) -> Result<Vec<Build>> {
    let built = built_images(context);
    let mut entries = Vec::<order::Entry<'_>>::new();

    for (key, service) in context.root().entries("services") {
        let Some(node) = service.get("build") else { continue };
        let image = names::image(context.stack, key, service);
        if !built.contains_key(key.as_str()) {
            let decision = Decision {
                one: &format!("{image} is pulled, not built"),
                many: "their images are pulled, not built",
                alternative: "it is built if its Dockerfile exists, unless pull_policy is \"always\"",
            };
            context.decisions.add(key, decision);
            continue;
        }

        let build = translate(context, image, service, node, &built)?;
        let dependencies = service.entries("depends_on").filter_map(|(key, _)| built.get(key.as_str()));
        match entries.iter().find(|other| other.build.image == build.image) {
            Some(other) if other.build != build => {
                let image = &build.image;
                return Err(
                    node.says(format!("another service builds a different image with the name {image}"))
                );
            }
            Some(_) => {}
            None => entries.push(order::Entry { build, dependencies: dependencies.cloned().collect(), node }),
        }
    }
    order::sort(entries)
}

/// Returns the image of each service that is built, by the service's key.
fn built_images<'a>(context: &Context<'a>) -> BTreeMap<&'a str, String> {
    let built = context.root().entries("services").filter(|(_, service)| is_built(context.tree, service));
    built.map(|(key, service)| (key.as_str(), names::image(context.stack, key, service))).collect()
}

fn translate(
    context: &Context<'_>,
    image: String,
    service: &Node,
    node: &Node,
    built: &BTreeMap<&str, String>,
) -> Result<Build> {
    let source = source(context, node)?;
    let contexts = inputs::contexts(context, node, &source)?;
    let bases = inputs::bases(&image, node, &source, &contexts, built);

    let parameters = parameters(service, node)?;
    let secrets = inputs::secrets(context, node)?;
    Ok(Build { image, source, parameters, contexts, secrets, bases })
}

fn source(context: &Context<'_>, build: &Node) -> Result<BuildSource> {
    let location = build.text_of("context").unwrap_or_default();
    let file = build.text_of("dockerfile");
    let folder = Path::new(location);
    let inline = build.text_of("dockerfile_inline");
    if !folder.is_absolute() {
        let file = file.filter(|_| inline.is_none());
        let file = file.ok_or_else(|| build.says("a context that is a URL must have its own Dockerfile"))?;
        return Ok(BuildSource::Remote { url: location.into(), dockerfile: file.into() });
    }
    let file = file.unwrap_or_default();
    let dockerfile = match inline {
        Some(text) => text.into(),
        None => context.read_text(&folder.join(file), build)?,
    };
    let own = Some(folder.join(format!("{file}.dockerignore"))).filter(|path| context.tree.exists(path));
    Ok(BuildSource::Folder {
        folder: folder.into(),
        dockerfile,
        ignore_file: own.unwrap_or_else(|| folder.join(".dockerignore")),
    })
}

fn parameters(service: &Node, build: &Node) -> Result<Vec<(&'static str, String)>> {
    let ulimits = build.entries("ulimits").map(container::ulimit);
    let ulimits =
        Vec::from_iter(ulimits.map(|it| json!({ "Name": it.name, "Soft": it.soft, "Hard": it.hard })));
    let mut parameters = vec![
        ("buildargs", json!(build.pairs_of("args")).to_string()),
        ("labels", json!(build.pairs_of("labels")).to_string()),
        ("cachefrom", json!(build.texts_of("cache_from")).to_string()),
        ("ulimits", json!(ulimits).to_string()),
    ];
    let texts = [
        ("target", build.text_of("target")),
        ("networkmode", build.text_of("network")),
        ("platform", service.text_of("platform")),
    ];
    parameters.extend(texts.into_iter().filter_map(|(name, text)| Some((name, text?.into()))));
    let flags = [("nocache", "no_cache"), ("pull", "pull")].into_iter().filter(|(_, key)| is_set(build, key));
    parameters.extend(flags.map(|(name, _)| (name, "1".into())));
    parameters.extend(amount(build, "shm_size")?.map(|bytes| ("shmsize", bytes.to_string())));
    for (name, key) in [("t", "tags"), ("extrahosts", "extra_hosts")] {
        let texts = BTreeSet::from_iter(build.filled_texts_of(key));
        parameters.extend(texts.into_iter().map(|text| (name, text)));
    }
    Ok(parameters)
}

#[cfg(test)]
mod tests;
