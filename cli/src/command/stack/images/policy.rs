//! Reads the key `pull_policy`.

use compose::Node;

use crate::command::service::image::ImageOptions;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PullPolicy {
    /// Each deploy looks for the newest version.
    Always,
    /// The service keeps its version until `stack pull` has found a newer one.
    Missing,
    /// No registry is asked.
    Never,
}

impl PullPolicy {
    pub fn of(service: &Node, options: ImageOptions) -> Self {
        match service.text_of("pull_policy") {
            Some("missing" | "if_not_present") => Self::Missing,
            Some("never") => Self::Never,
            None if options.keeps_versions() => Self::Missing,
            _ => Self::Always,
        }
    }
}

/// Returns whether a service with `build` takes the image of its registry, if that has one.
pub fn pulls_before_building(service: &Node) -> bool {
    !matches!(service.text_of("pull_policy"), Some("build" | "never"))
}
