//! Words the daemon's refusal of a value in terms of the command line.
//!
//! The daemon's status names the field of the request. The user typed a flag, so the flag takes the field's place.

use std::fmt;

use clap::Command;
use proto::field::FieldError;
use settings::spellings;

/// The daemon's refusal of one field of a request.
#[derive(Debug)]
pub struct Refusal {
    pub message: String,
    pub cause: FieldError,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Refusal {}

impl Refusal {
    /// Returns a message that names a flag of `command` instead of the field, or `None` if no flag sets the field.
    pub fn in_terms_of(&self, command: &Command) -> Option<String> {
        let FieldError { field, value, reason } = &self.cause;
        let path = without_indexes(field);
        let (words, rest) = spellings::flag(&path)?;
        let (flag, key) = words.split_at(words.find(' ').unwrap_or(words.len()));
        let rest = rest.replacen('.', " ", 1);
        let value = value.as_ref().map(|value| format!(" {value:?}")).unwrap_or_default();
        Some(format!("{}{key}{rest}{value}: {reason}", spelling(command, flag)))
    }
}

/// Turns `mounts[0].source` into `mounts.source`, and `env[HOME]` into `env.HOME`.
fn without_indexes(path: &str) -> String {
    let parts = path.split(['[', ']']).map(|part| part.trim_start_matches('.'));
    let names: Vec<&str> = parts.filter(|part| !part.bytes().all(|byte| byte.is_ascii_digit())).collect();
    names.join(".")
}

/// Updates have `--env-add` for `--env`. A command without the flag takes the value as an argument, or has read it from
/// the object.
fn spelling(command: &Command, flag: &str) -> String {
    let mut flags = command.get_arguments().filter_map(clap::Arg::get_long);
    let own = flags.find(|own| *own == flag || own.strip_suffix("-add") == Some(flag));
    own.map_or_else(|| flag.to_owned(), |own| format!("--{own}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::all_commands;

    #[test]
    fn the_flag_takes_the_place_of_the_field() {
        let root = all_commands();
        let service = root.find_subcommand("service").unwrap();
        for (verb, field, value, shown) in [
            ("create", "dir", Some("a: b"), Some(r#"--workdir "a: b": no"#)),
            ("create", "mounts[12].source", Some("a"), Some(r#"--mount source "a": no"#)),
            ("create", "env[F]", None, Some("--env F: no")),
            ("update", "env[F]", None, Some("--env-add F: no")),
            ("create", "image", Some("A"), Some(r#"image "A": no"#)),
            ("update", "image", Some("A"), Some(r#"--image "A": no"#)),
            ("create", "secrets[0]", None, Some("--secret: no")),
            ("update", "configs[1].file.uid", Some("a"), Some(r#"--config-add uid "a": no"#)),
            (
                "create",
                "mounts[0].volume_options.driver_config.options[o]",
                None,
                Some("--mount volume-opt o: no"),
            ),
            ("create", "environment", None, None),
        ] {
            let field = format!("spec.task.container.{field}");
            let cause = FieldError { field, value: value.map(Into::into), reason: "no".into() };
            let refusal = Refusal { message: String::new(), cause };
            assert_eq!(refusal.in_terms_of(service.find_subcommand(verb).unwrap()).as_deref(), shown);
        }
    }

    #[test]
    fn all_flags_of_the_table_exist() {
        let root = all_commands();
        let commands: Vec<_> =
            root.get_subcommands().flat_map(Command::get_subcommands).chain(root.get_subcommands()).collect();
        for words in spellings::all_flags() {
            let flag = words.split(' ').next().unwrap();
            assert!(commands.iter().any(|command| spelling(command, flag) != flag), "{flag}");
        }
    }
}
