//! The filters of the list of images.

use std::time::SystemTime;

use engine::Engine;
use engine::image::{ImageDetails, repository_of};
use swarm_client::Filters;

use crate::error::Error;
use crate::request::Request;

const KNOWN: [&str; 6] = ["before", "dangling", "label", "reference", "since", "until"];
/// A name with a registry and a digest is shorter.
const MAX_PATTERN_BYTES: usize = 512;

pub struct Selection {
    filters: Filters,
    patterns: Vec<String>,
    dangling: Option<bool>,
    before: Vec<SystemTime>,
    since: Vec<SystemTime>,
}

impl Selection {
    pub async fn read(engine: &Engine, request: &Request) -> Result<Self, Error> {
        let filters = Filters::parse(request.parameter("filters"), &KNOWN)?;
        let (mut before, mut since) = (filters.each_until()?, Vec::new());
        for (filter, times) in [("before", &mut before), ("since", &mut since)] {
            for name in filters.values(filter) {
                times.push(created(&engine.images.inspect(name).await?));
            }
        }
        let mut patterns = filters.values("reference").to_vec();
        // Clients before version 1.25 have a parameter for it.
        patterns.extend(Some(request.parameter("filter").to_owned()).filter(|pattern| !pattern.is_empty()));
        if patterns.iter().any(|pattern| pattern.len() > MAX_PATTERN_BYTES) {
            return Err(Error::invalid("invalid filter 'reference': it is longer than any name"));
        }
        Ok(Self { dangling: filters.switch("dangling")?, filters, patterns, before, since })
    }

    /// The image with only the names that were asked for; `None` if it is not listed.
    pub fn apply(&self, image: &ImageDetails) -> Option<ImageDetails> {
        let is_listed = self.dangling.is_none_or(|dangling| dangling == image.tags.is_empty())
            && self.filters.has_labels("label", &image.description.labels)
            && self.before.iter().all(|time| created(image) < *time)
            && self.since.iter().all(|time| created(image) > *time);
        let mut image = is_listed.then(|| image.clone())?;
        if self.patterns.is_empty() {
            return Some(image);
        }
        let fits = |name: &str| self.patterns.iter().any(|pattern| fits_name(pattern, name));
        image.tags.retain(|tag| fits(tag));
        let has_tag = |digest| image.tags.iter().any(|tag| repository_of(tag) == digest);
        let digests = image.digests.iter().filter(|digest| fits(digest) || has_tag(repository_of(digest)));
        image.digests = digests.cloned().collect();
        (!image.digests.is_empty()).then_some(image)
    }
}

fn created(image: &ImageDetails) -> SystemTime {
    image.description.created.unwrap_or(SystemTime::UNIX_EPOCH)
}

/// The pattern may leave out the tag, and may have the Docker Hub's prefix.
fn fits_name(pattern: &str, name: &str) -> bool {
    let pattern = engine::image::short_name(pattern);
    [name, repository_of(name)].iter().any(|name| fits(pattern.as_bytes(), name.as_bytes()))
}

/// Matches like a shell: `*`, `?` and `[a-z]` stand for characters other than a slash.
fn fits(mut pattern: &[u8], name: &[u8]) -> bool {
    // The pattern so far matches the beginnings of the name with these lengths.
    let mut ends = Vec::from_iter((0..=name.len()).map(|length| length == 0));
    while let [first, rest @ ..] = pattern {
        let class = rest.iter().position(|byte| *first == b'[' && *byte == b']').map(|end| &rest[..end]);
        pattern = &rest[class.map_or(0, |class| class.len() + 1)..];
        if *first == b'*' {
            (0..name.len()).for_each(|at| ends[at + 1] |= ends[at] && name[at] != b'/');
            continue;
        }
        let accepts = |byte: u8| match class {
            Some([b'^', class @ ..]) => byte != b'/' && !is_in(class, byte),
            Some(class) => is_in(class, byte),
            None => byte == *first || (*first == b'?' && byte != b'/'),
        };
        (0..name.len()).rev().for_each(|at| ends[at + 1] = ends[at] && accepts(name[at]));
        ends[0] = false;
    }
    ends[name.len()]
}

fn is_in(class: &[u8], byte: u8) -> bool {
    match class {
        [low, b'-', high, rest @ ..] => (*low..=*high).contains(&byte) || is_in(rest, byte),
        [single, rest @ ..] => *single == byte || is_in(rest, byte),
        [] => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn a_pattern_matches_a_name_with_or_without_its_tag() {
        for pattern in ["me/web", "me/web:1", "*/w*", "me/*:?", "m[a-f]/web:[^2]", "docker.io/me/web"] {
            assert!(fits_name(pattern, "me/web:1"), "{pattern}");
        }
        for pattern in ["", "web", "*", "me/web:2", "me?web", "me/we", "me/web:[", "m[x-z]/web"] {
            assert!(!fits_name(pattern, "me/web:1"), "{pattern}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_star_stands_for_anything_but_a_slash(pattern in r"[ab/*?\[\]^-]{0,8}", part in "[ab/]{0,4}") {
            let (name, wider) = (format!("a{part}b"), format!("*{pattern}*"));
            prop_assert_eq!(fits(b"a*b", name.as_bytes()), !part.contains('/'));
            prop_assert!(!fits(pattern.as_bytes(), part.as_bytes()) || fits(wider.as_bytes(), name.as_bytes()));
        }
    }
}
