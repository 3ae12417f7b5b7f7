//! Decides what `cp` puts where, by Docker's rules. The rules are the same in both directions.

use std::fs::Metadata;
use std::path::Path;

use anyhow::{Result, bail, ensure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Into the container.
    In,
    Out,
}

/// The two arguments of the command.
#[derive(Debug, PartialEq, Eq)]
pub struct Transfer<'a> {
    pub direction: Direction,
    pub container: &'a str,
    /// The path in the container.
    pub remote: &'a str,
    pub local: &'a str,
}

impl<'a> Transfer<'a> {
    /// `word` is `container` or `task`, for errors.
    pub fn parse(word: &str, source: &'a str, destination: &'a str) -> Result<Self> {
        let (direction, (container, remote), local) = match (split(source), split(destination)) {
            (Some(from), None) => (Direction::Out, from, destination),
            (None, Some(to)) => (Direction::In, to, source),
            (None, None) => {
                bail!("neither {source} nor {destination} is in a {word}: write one as <{word}>:<path>")
            }
            (Some(_), Some(_)) => bail!(
                "both {source} and {destination} are in a {word}: one must be on this machine; begin a path that has \
                 a colon with ./"
            ),
        };
        ensure!(!container.is_empty(), ":{remote} names no {word}: expected <{word}>:<path>");
        ensure!(!remote.is_empty(), "{container}: has no path: expected <{word}>:<path>");
        ensure!(!local.is_empty(), "the path on this machine is empty: use . for the current directory");
        Ok(Self { direction, container, remote, local })
    }
}

fn split(argument: &str) -> Option<(&str, &str)> {
    argument.split_once(':').filter(|(name, _)| !name.starts_with('.') && !name.contains('/'))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Directory,
    /// Anything else, also a symbolic link.
    File,
}

impl Kind {
    pub fn of(metadata: &Metadata) -> Self {
        if metadata.is_dir() { Self::Directory } else { Self::File }
    }
}

#[derive(Debug)]
pub struct Plan {
    /// The directory that gets the copy. It must exist.
    pub directory: String,
    /// The name of the copy. `None`: the contents of the source go into the directory itself.
    pub name: Option<String>,
}

impl Plan {
    /// `existing` is what is at the destination.
    pub fn new(source: &str, kind: Kind, destination: &str, existing: Option<Kind>) -> Result<Self> {
        match (kind, existing) {
            (_, Some(Kind::Directory)) => {
                let name = last_name(source).map(str::to_owned);
                ensure!(name.is_some() || kind == Kind::Directory, "{source} is not a directory");
                return Ok(Self { directory: destination.into(), name });
            }
            (Kind::Directory, Some(Kind::File)) => {
                bail!("cannot copy the directory {source} to the file {destination}: name another path")
            }
            (Kind::File, None) if destination.ends_with('/') || last_name(destination).is_none() => {
                bail!("the directory {destination} does not exist: create it")
            }
            _ => {}
        }
        let path = Path::new(destination);
        let Some((parent, name)) = path.parent().zip(path.file_name()) else {
            bail!("the directory {destination} does not exist: create it");
        };
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        Ok(Self { directory: parent.to_string_lossy().into(), name: Some(name.to_string_lossy().into()) })
    }
}

/// Returns `None` for a path that stands for the contents of a directory, such as `dir/.` or `/`.
fn last_name(path: &str) -> Option<&str> {
    path.trim_end_matches('/').rsplit('/').next().filter(|name| !matches!(*name, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Kind::{Directory, File};
    use super::*;

    #[test]
    fn the_rules_are_those_of_docker() {
        for (source, kind, destination, existing, expected) in [
            ("a/f", File, "/b/g", None, Some(("/b", Some("g")))),
            ("a/f", File, "g", Some(File), Some((".", Some("g")))),
            ("a/f", File, "/b", Some(Directory), Some(("/b", Some("f")))),
            ("a/f", File, "/b/", None, None),
            ("a/f", File, "/b/.", None, None),
            ("a/d/", Directory, "/b", Some(Directory), Some(("/b", Some("d")))),
            ("a/d/.", Directory, "/b", Some(Directory), Some(("/b", None))),
            ("/", Directory, ".", Some(Directory), Some((".", None))),
            ("..", Directory, "/b", Some(Directory), Some(("/b", None))),
            ("a/d", Directory, "/b/", None, Some(("/", Some("b")))),
            ("a/d/.", Directory, "/b/e", None, Some(("/b", Some("e")))),
            ("a/d", Directory, "/b", Some(File), None),
            ("a/d", Directory, "/b/..", None, None),
        ] {
            let plan = Plan::new(source, kind, destination, existing).ok();
            let found = plan.as_ref().map(|plan| (plan.directory.as_str(), plan.name.as_deref()));
            assert_eq!(found, expected, "{source} to {destination}");
        }
    }

    #[test]
    fn exactly_one_side_is_in_a_container() {
        for (source, destination) in [("a", "b"), ("a:/x", "b:/y"), ("a:", "b"), (":/x", "b"), ("a:/x", "")] {
            assert!(Transfer::parse("task", source, destination).is_err(), "{source} {destination}");
        }
    }

    proptest! {
        #[test]
        fn any_path_can_be_named(container in "[a-z][a-z0-9._-]{0,6}", remote in "[ -~é]{1,9}", local in r"(/|\./)[ -~é]{0,9}") {
            let there = format!("{container}:{remote}");
            let expected = |direction| Transfer { direction, container: &container, remote: &remote, local: &local };
            prop_assert_eq!(Transfer::parse("task", &there, &local).unwrap(), expected(Direction::Out));
            prop_assert_eq!(Transfer::parse("task", &local, &there).unwrap(), expected(Direction::In));
        }
    }
}
