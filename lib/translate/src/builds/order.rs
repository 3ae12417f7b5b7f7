//! Orders the builds of a project.
//!
//! A build must come after its bases. If possible, it also comes after the builds of its `depends_on`, since a base may be
//! named where the translation cannot see it, such as in a Dockerfile at a URL.

use compose::Node;

use super::Build;
use crate::Result;

pub(super) struct Entry<'a> {
    pub build: Build,
    /// The images of the services in `depends_on`.
    pub dependencies: Vec<String>,
    pub node: &'a Node,
}

pub(super) fn sort(mut waiting: Vec<Entry<'_>>) -> Result<Vec<Build>> {
    let mut sorted = Vec::new();
    while !waiting.is_empty() {
        let is_waiting = |image: &String| waiting.iter().any(|entry| entry.build.image == *image);
        let has_bases = |entry: &Entry<'_>| !entry.build.bases.values().any(is_waiting);
        let has_all = |entry: &Entry<'_>| has_bases(entry) && !entry.dependencies.iter().any(is_waiting);

        let Some(next) = waiting.iter().position(has_all).or_else(|| waiting.iter().position(has_bases))
        else {
            let images = Vec::from_iter(waiting.iter().map(|entry| entry.build.image.as_str())).join(", ");
            return Err(waiting[0]
                .node
                .says(format!("the images {images} are built on each other in a circle")));
        };
        sorted.push(waiting.remove(next).build);
    }
    Ok(sorted)
}
