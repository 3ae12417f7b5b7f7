//! Finds the images that a Dockerfile names.
//!
//! The builder reads the file itself and reports its mistakes. An image that is overlooked here comes from its registry.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::BuildError;
use crate::image::name::{Name, repository_of, short_name};

/// BuildKit refuses larger files.
const MAX_BYTES: u64 = 16 << 20;

type Variables = BTreeMap<String, String>;

/// An empty `name` means the default, in either spelling.
pub async fn read(context: &Path, name: &str) -> Result<String, BuildError> {
    let names =
        if ["", "Dockerfile"].contains(&name) { vec!["Dockerfile", "dockerfile"] } else { vec![name] };
    let root = context.canonicalize().unwrap_or_else(|_| context.to_owned());
    for name in &names {
        let Ok(path) = root.join(name.trim_start_matches('/')).canonicalize() else { continue };
        if path.starts_with(&root)
            && path.metadata().is_ok_and(|file| file.len() <= MAX_BYTES)
            && let Ok(bytes) = tokio::fs::read(path).await
        {
            return Ok(String::from_utf8_lossy(&bytes).into_owned());
        }
    }
    Err(BuildError::NoDockerfile(names[0].to_owned()))
}

/// Leaves out an image with the name of a stage, since BuildKit would put it in the place of that stage.
pub fn images(text: &str, args: &Variables) -> Vec<String> {
    let (mut variables, mut images) = (Variables::new(), BTreeSet::new());
    let mut stages = BTreeSet::from(["scratch".to_owned()]);
    for line in instructions(text) {
        let mut words = line.split_whitespace();
        let keyword = words.next().unwrap_or_default().to_ascii_uppercase();
        let words = Vec::from_iter(words);
        let (flags, words) = words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());
        match (keyword.as_str(), words) {
            // Only the variables before the first stage are known to `FROM`.
            ("ARG", _) if images.is_empty() => {
                for word in words {
                    let (name, default) = word.split_once('=').unwrap_or((word, ""));
                    let value = args.get(name).cloned().unwrap_or_else(|| expand(default, &variables));
                    variables.insert(name.to_owned(), value);
                }
            }
            ("FROM", [image, rest @ ..]) => {
                images.insert(expand(image, &variables));
                stages.extend(rest.get(1).map(|stage| stage.to_ascii_lowercase()));
            }
            ("COPY" | "RUN", _) => images.extend(flags.iter().filter_map(|flag| source(flag))),
            _ => {}
        }
    }
    // A number is the position of a stage.
    let is_image = |name: &String| {
        name.parse::<usize>().is_err() && context_name(name).is_some_and(|name| !stages.contains(&name))
    };
    images.into_iter().filter(is_image).collect()
}

/// The name under which BuildKit looks for a replacement of an image: the short one, without `:latest`.
pub fn context_name(image: &str) -> Option<String> {
    let (full, version) = (Name::parse(image).ok()?.full(), &image[repository_of(image).len()..]);
    Some(format!("{}{}", short_name(repository_of(&full)), if version == ":latest" { "" } else { version }))
}

/// Drops the comments, and joins the lines that are continued.
fn instructions(text: &str) -> Vec<String> {
    let (mut instructions, mut current) = (Vec::new(), String::new());
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_end);
    for line in lines.filter(|line| !line.is_empty() && !line.trim_start().starts_with('#')) {
        current.push_str(line.strip_suffix('\\').unwrap_or(line));
        if !line.ends_with('\\') {
            instructions.push(std::mem::take(&mut current));
        }
    }
    instructions
}

/// The stage or image in `--from=x` or `--mount=type=bind,from=x`.
fn source(flag: &str) -> Option<String> {
    let fields = flag.strip_prefix("--mount=").or_else(|| flag.strip_prefix("--"))?;
    fields.split(',').find_map(|field| field.strip_prefix("from=")).map(|name| name.replace(['"', '\''], ""))
}

/// Replaces `$A`, `${A}` and `${A:-default}`, and drops quotes. Other forms stay, and are no valid name.
fn expand(word: &str, variables: &Variables) -> String {
    let word = word.replace(['"', '\''], "");
    let mut parts = word.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    for part in parts {
        let braced = part.strip_prefix('{').and_then(|part| part.split_once('}'));
        let (inner, rest) =
            braced.unwrap_or_else(|| part.split_at(part.find(|c| !is_name(c)).unwrap_or(part.len())));
        let (name, default) = inner.split_once(":-").unwrap_or((inner, ""));
        if !name.chars().all(is_name) {
            return word.clone();
        }
        expanded += variables.get(name).filter(|value| !value.is_empty()).map_or(default, String::as_str);
        expanded += rest;
    }
    expanded
}

/// The ends of lines make no difference.
#[cfg(any(test, feature = "fuzzing"))]
pub const DOCKERFILES: fuzz_target::Target = fuzz_target::Target {
    name: "dockerfiles",
    seeds: || {
        fuzz_target::texts(&[
            "ARG A=web\nFROM ${A:-b}:1 AS c\nCOPY --from=d \\\n /a /b\nRUN --mount=from=c true",
        ])
    },
    check: |input| {
        let (text, args) = (str::from_utf8(input).ok()?, Variables::new());
        assert_eq!(images(text, &args), images(&text.replace('\n', "\r\n"), &args));
        Some(())
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_told_from_stages_and_have_their_variables() {
        let text = "ARG BASE=none TAG=\"1\"\nARG EMPTY\n# FROM comment\nfrom --platform=$BUILDPLATFORM \\\n  $BASE:${TAG} AS Build\n\
                    ARG TAG=2\nFROM golang:latest as golang\nFROM ${EMPTY:-other}:$TAG\nFROM ${TAG%x}\nFROM scratch\n\
                    COPY --link --from=build /a /a\nCOPY --from=0 /a /a\nCOPY --from=tools:3 /a /a\n\
                    RUN --mount=type=bind,from=data,target=/d cp --from=argument";
        let args = [("BASE".to_owned(), "web".to_owned())].into();
        assert_eq!(images(text, &args), ["data", "other:1", "tools:3", "web:1"]);
    }
}
