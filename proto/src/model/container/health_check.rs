//! The health check that a service defines.

use std::time::Duration;

/// A setting that is absent or zero is taken from the image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthCheck {
    pub test: HealthTest,
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
    pub retries: u32,
    pub start_period: Option<Duration>,
    pub start_interval: Option<Duration>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum HealthTest {
    #[default]
    OfImage,
    Disabled,
    /// A program and its arguments.
    Command(Vec<String>),
    /// A line for the image's shell.
    Shell(String),
}

impl HealthTest {
    /// Parses the form of images and of Docker's API. The error says what is expected.
    pub fn from_words(words: &[String]) -> Result<Self, &'static str> {
        let Some((kind, rest)) = words.split_first() else { return Ok(Self::OfImage) };
        match (kind.as_str(), rest) {
            ("NONE", []) => Ok(Self::Disabled),
            ("NONE", _) => Err("nothing after NONE"),
            ("CMD", [program, ..]) if !program.is_empty() => Ok(Self::Command(rest.to_vec())),
            ("CMD", _) => Err("a program after CMD"),
            ("CMD-SHELL", [line]) if !line.is_empty() => Ok(Self::Shell(line.clone())),
            ("CMD-SHELL", _) => Err("one line for the shell after CMD-SHELL"),
            _ => Err("NONE, CMD or CMD-SHELL as the first word"),
        }
    }

    pub fn words(&self) -> Vec<String> {
        match self {
            Self::OfImage => Vec::new(),
            Self::Disabled => vec!["NONE".into()],
            Self::Command(command) => std::iter::once("CMD".into()).chain(command.iter().cloned()).collect(),
            Self::Shell(line) => vec!["CMD-SHELL".into(), line.clone()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn a_test_is_written_as_it_was_read() {
        for words in [&[][..], &["NONE"], &["CMD", "wget", "-q", ""], &["CMD-SHELL", "a || b"]].map(owned) {
            assert_eq!(HealthTest::from_words(&words).unwrap().words(), words);
        }
    }

    #[test]
    fn the_error_says_what_is_expected() {
        for (words, expected) in [
            (&["NONE", "x"][..], "nothing after"),
            (&["CMD"], "a program"),
            (&["CMD", ""], "a program"),
            (&["CMD-SHELL", "a", "b"], "one line"),
            (&["curl", "x"], "NONE, CMD or CMD-SHELL"),
        ] {
            assert!(HealthTest::from_words(&owned(words)).unwrap_err().starts_with(expected), "{words:?}");
        }
    }
}
