//! Decides which images of a project are built, and which the swarm holds from the same input. Pure.

use std::collections::BTreeMap;

use translate::Build;

use crate::build::InputDigests;
use crate::command::image::swarm::Held;

/// An image that the swarm holds under the name of a build.
pub struct Candidate {
    pub held: Held,
    /// The digest of the input from which it is said to be built.
    pub input: String,
    /// The deployed services that are to get this image already run it.
    pub is_deployed: bool,
    /// It comes from somebody with at least the rights of this client. Otherwise a token could upload any image for a
    /// service that only an admin may change.
    pub is_trusted: bool,
}

/// Returns the images that need no build, by their names.
pub fn current(
    builds: &[Build],
    digests: &BTreeMap<String, InputDigests>,
    candidates: &BTreeMap<&str, Vec<Candidate>>,
) -> BTreeMap<String, Held> {
    let mut chosen = BTreeMap::new();
    for build in builds {
        if let Some(candidate) = choose(&candidates[&*build.image], &digests[&build.image]) {
            chosen.insert(&build.image, candidate);
        }
    }

    while let Some(image) = builds.iter().find_map(|build| outdated_by(build, &chosen)) {
        chosen.remove(image);
    }
    chosen.into_iter().map(|(image, candidate)| (image.clone(), candidate.held.clone())).collect()
}

/// Returns one of the `chosen` images that must be built after all: the build's own image, or one of its bases.
fn outdated_by<'a>(build: &'a Build, chosen: &BTreeMap<&String, &Candidate>) -> Option<&'a String> {
    let mut bases = build.bases.values();
    if chosen.contains_key(&build.image) {
        return bases.any(|base| !chosen.contains_key(base)).then_some(&build.image);
    }
    // The builder would run the programs of the base.
    bases.find(|base| chosen.get(base).is_some_and(|candidate| !candidate.is_trusted))
}

fn choose<'a>(candidates: &'a [Candidate], digests: &InputDigests) -> Option<&'a Candidate> {
    let built_from =
        |input: &str| Vec::from_iter(candidates.iter().filter(|candidate| candidate.input == input));
    let same = built_from(&digests.whole);

    let deployed = same.iter().find(|candidate| candidate.is_deployed);
    let trusted = same.iter().find(|candidate| candidate.is_trusted);
    let of_version_0_3 = built_from(&digests.own).into_iter().find(|candidate| candidate.is_deployed);
    deployed.or(trusted).copied().or(of_version_0_3)
}

#[cfg(test)]
mod tests {
    use translate::BuildSource;

    use super::*;

    fn build(image: &str, bases: &[&str]) -> Build {
        Build {
            image: image.into(),
            source: BuildSource::Remote { url: String::new(), dockerfile: String::new() },
            parameters: Vec::new(),
            contexts: BTreeMap::new(),
            secrets: BTreeMap::new(),
            bases: bases.iter().map(|base| (base.to_string(), base.to_string())).collect(),
        }
    }

    fn candidate(input: &str, is_deployed: bool, is_trusted: bool) -> Candidate {
        let held = Held { image: input.into(), platform: Default::default() };
        Candidate { held, input: input.into(), is_deployed, is_trusted }
    }

    #[test]
    fn an_image_is_built_if_its_input_or_a_base_has_changed() {
        let builds = [build("base", &[]), build("app", &["base"])];
        let digests = BTreeMap::from([
            ("base".into(), InputDigests { own: "base".into(), whole: "base".into() }),
            ("app".into(), InputDigests { own: "app".into(), whole: "app on base".into() }),
        ]);

        for (base, app, expected) in [
            ("base", candidate("app on base", true, true), "app base"),
            ("old base", candidate("app on base", true, true), ""),
            ("base", candidate("app on old base", true, true), "base"),
            // Version 0.3 has deployed these.
            ("base", candidate("app", true, true), "app base"),
            ("old base", candidate("app", true, true), ""),
            // A token has uploaded these, and an admin deploys.
            ("base", candidate("app on base", true, false), "app base"),
            ("base", candidate("app on base", false, false), "base"),
        ] {
            let case = format!("{base}, {}", app.input);
            let candidates =
                BTreeMap::from([("base", vec![candidate(base, true, true)]), ("app", vec![app])]);
            let current = current(&builds, &digests, &candidates);
            assert_eq!(Vec::from_iter(current.into_keys()).join(" "), expected, "{case}");
        }

        // An admin keeps an uploaded base, but builds nothing on it.
        for (app, expected) in [("app on base", 2), ("old app", 0)] {
            let uploaded = candidate("base", true, false);
            let candidates =
                BTreeMap::from([("base", vec![uploaded]), ("app", vec![candidate(app, true, true)])]);
            assert_eq!(current(&builds, &digests, &candidates).len(), expected, "{app}");
        }
    }
}
