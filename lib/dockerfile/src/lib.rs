//! Finds the images that a Dockerfile names in `FROM`, `COPY --from` and `RUN --mount=from=`.
//!
//! The builder reads the file itself and reports its mistakes. So nothing is refused here, and a name may be invalid.

mod syntax;

use std::collections::{BTreeMap, BTreeSet};

pub type Variables = BTreeMap<String, String>;

pub struct Dockerfile {
    stages: Vec<Stage>,
}

struct Stage {
    /// In lower case.
    name: Option<String>,
    /// The image or earlier stage in `FROM`.
    base: String,
    /// The images and stages from which it copies or mounts files.
    sources: Vec<String>,
}

enum Input<'a> {
    Stage(usize),
    Image(&'a str),
}

impl Dockerfile {
    /// `args` are the arguments of the build.
    pub fn parse(text: &str, args: &Variables) -> Self {
        let mut variables = Variables::new();
        let mut stages = Vec::<Stage>::new();

        for line in syntax::instructions(text) {
            let mut words = line.split_whitespace();
            let keyword = words.next().unwrap_or_default().to_ascii_uppercase();
            let words = Vec::from_iter(words);
            let (flags, words) =
                words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());

            match (keyword.as_str(), words, stages.last_mut()) {
                // Only the variables before the first stage are known to `FROM`.
                ("ARG", _, None) => {
                    for word in words {
                        let (name, default) = word.split_once('=').unwrap_or((word, ""));
                        let value =
                            args.get(name).cloned().unwrap_or_else(|| syntax::expand(default, &variables));
                        variables.insert(name.to_owned(), value);
                    }
                }
                ("FROM", [image, rest @ ..], _) => stages.push(Stage {
                    name: rest.get(1).map(|name| name.to_ascii_lowercase()),
                    base: syntax::expand(image, &variables),
                    sources: Vec::new(),
                }),
                ("COPY" | "RUN", _, Some(stage)) => {
                    stage.sources.extend(flags.iter().filter_map(|flag| syntax::source(flag)));
                }
                _ => {}
            }
        }
        Self { stages }
    }

    /// The images of all stages, as they are written.
    pub fn images(&self) -> BTreeSet<&str> {
        self.images_of((0..self.stages.len()).collect())
    }

    /// The images that the stage `target` needs. Without a target, that is the last stage.
    pub fn images_for(&self, target: Option<&str>) -> BTreeSet<&str> {
        let stage = match target {
            Some(name) => position(&self.stages, name),
            None => self.stages.len().checked_sub(1),
        };
        self.images_of(Vec::from_iter(stage))
    }

    pub fn has_stage(&self, name: &str) -> bool {
        position(&self.stages, name).is_some()
    }

    fn images_of(&self, mut unread: Vec<usize>) -> BTreeSet<&str> {
        let mut seen = BTreeSet::from_iter(unread.iter().copied());
        let mut images = BTreeSet::new();

        while let Some(stage) = unread.pop() {
            for input in self.inputs(stage) {
                match input {
                    Input::Stage(other) if seen.insert(other) => unread.push(other),
                    Input::Stage(_) | Input::Image("scratch") => {}
                    Input::Image(name) => _ = images.insert(name),
                }
            }
        }
        images
    }

    fn inputs(&self, index: usize) -> Vec<Input<'_>> {
        let Stage { base, sources, .. } = &self.stages[index];

        // In `FROM composer AS composer`, the first name is an image.
        let mut inputs = vec![position(&self.stages[..index], base).map_or(Input::Image(base), Input::Stage)];
        for source in sources {
            match source.parse().ok().or_else(|| position(&self.stages, source)) {
                Some(stage) if stage < self.stages.len() => inputs.push(Input::Stage(stage)),
                Some(_) => {}
                None => inputs.push(Input::Image(source)),
            }
        }
        inputs
    }
}

fn position(stages: &[Stage], name: &str) -> Option<usize> {
    stages.iter().position(|stage| stage.name.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_told_from_stages_and_have_their_variables() {
        let text = r#"ARG BASE=none TAG="1"
            ARG EMPTY
            # FROM comment
            from --platform=$BUILDPLATFORM \
                $BASE:${TAG} AS Build
            ARG TAG=2
            FROM composer AS composer
            FROM ${EMPTY:-other}:$TAG
            FROM build AS test
            FROM scratch
            COPY --link --from=build /a /a
            COPY --from=1 /a /a
            COPY --from=tools:3 /a /a
            RUN --mount=type=bind,from=data,target=/d cp --from=argument"#;
        let dockerfile = Dockerfile::parse(text, &[("BASE".to_owned(), "web".to_owned())].into());

        assert_eq!(dockerfile.images(), ["composer", "data", "other:1", "tools:3", "web:1"].into());
        assert_eq!(dockerfile.images_for(None), ["composer", "data", "tools:3", "web:1"].into());
        assert_eq!(dockerfile.images_for(Some("test")), ["web:1"].into());
    }
}
