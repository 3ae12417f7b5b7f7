//! The names that links on the default bridge give to containers: with `--link db:alias`, `app` also names `db` as
//! `app/alias`.

use std::collections::HashMap;

use engine::Engine;
use engine::container::Container;
use engine::network::local::Link;

use crate::error::Error;

/// Finds the container that `name`, such as `app/alias`, leads to.
pub fn find(engine: &Engine, name: &str) -> Result<Container, Error> {
    let linked = || {
        let (owner, alias) = name.split_once('/')?;
        let owner = engine.containers.find(owner).ok()?;
        let link = owner.spec.links.iter().find(|link| link.alias == alias)?;
        engine.containers.find(&link.container).ok()
    };
    linked().ok_or_else(|| engine::container::Error::NotFound(name.to_owned()).into())
}

/// The names such as `/app/alias`, by the id of the container that they lead to.
pub fn names(containers: &[Container]) -> HashMap<String, Vec<String>> {
    let mut names = HashMap::<_, Vec<_>>::new();
    for owner in containers {
        for link in &owner.spec.links {
            names.entry(link.container.clone()).or_default().push(format!("/{}/{}", owner.name, link.alias));
        }
    }
    names
}

/// A container's own links as `/db:/app/alias`, with the current names, as Docker shows them.
pub fn describe(engine: &Engine, container: &Container) -> Vec<String> {
    let shown = |link: &Link| {
        let other = engine.containers.find(&link.container).ok()?;
        Some(format!("/{}:/{}/{}", other.name, container.name, link.alias))
    };
    container.spec.links.iter().filter_map(shown).collect()
}
