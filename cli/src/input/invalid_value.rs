//! Words the error for a value on the command line that cannot be parsed, in one line.

use std::error::Error;
use std::num::{IntErrorKind, ParseFloatError, ParseIntError};

use clap::error::ContextKind;

/// Names the flag and the value once, and says what is expected.
pub fn explain(error: &clap::Error) -> String {
    let (flag, value) = (error.get(ContextKind::InvalidArg), error.get(ContextKind::InvalidValue));
    if let (Some(flag), Some(value), Some(cause)) = (flag, value, error.source()) {
        let value = value.to_string();
        let reason = expected(cause, &value).map_or_else(|| without_value(cause, &value), str::to_owned);
        return format!("invalid value '{value}' for '{flag}': {reason}").replace('\n', " ");
    }
    let text = error.to_string();
    let lines: Vec<&str> = text.lines().take_while(|line| !line.is_empty()).map(str::trim).collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

/// The parsers of libraries say what they stumbled over, and not what they accept.
fn expected(cause: &(dyn Error + 'static), value: &str) -> Option<&'static str> {
    match cause.downcast_ref::<ParseIntError>().map(ParseIntError::kind) {
        Some(IntErrorKind::PosOverflow) => Some("the number is too large"),
        Some(_) if value.parse::<i64>().is_ok() => Some("expected a whole number, 0 or more"),
        Some(_) => Some("expected a whole number such as 3"),
        None if cause.is::<ParseFloatError>() => Some("expected a decimal such as 0.5"),
        None if cause.is::<std::net::AddrParseError>() => Some("expected an IP address such as 10.0.9.1"),
        None if cause.is::<ipnet::AddrParseError>() => Some("expected a subnet such as 10.0.9.0/24"),
        None => None,
    }
}

/// Our parsers begin with the text that they refuse, since it may be only a part of the value.
fn without_value(cause: &dyn Error, value: &str) -> String {
    let reason = cause.to_string();
    let Some(rest) = reason.strip_prefix(&format!("{value:?}")) else { return reason };
    rest.strip_prefix(": ").map_or_else(|| format!("it{rest}"), str::to_owned)
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::Cli;

    #[test]
    fn values_from_a_list_are_read_in_any_case() {
        fn check(command: &clap::Command) {
            for argument in
                command.get_arguments().filter(|argument| !argument.get_possible_values().is_empty())
            {
                let is_yes_or_no =
                    argument.get_possible_values().iter().any(|value| value.get_name() == "true");
                assert!(
                    is_yes_or_no || argument.is_ignore_case_set(),
                    "{}: {}",
                    command.get_name(),
                    argument.get_id()
                );
            }
            command.get_subcommands().for_each(check);
        }
        check(&crate::all_commands());
    }

    #[test]
    fn the_value_is_named_once_with_what_is_expected() {
        for (object, flag, expected) in [
            ("service", "--limit-memory", "': it is not a size"),
            ("service", "--ulimit", "': expected <name>="),
            ("service", "--restart-max-attempts", "a whole number"),
            ("service", "--update-max-failure-ratio", "a decimal"),
            ("service", "--dns", "an IP address"),
            ("service", "--mode", "replicated, global"),
            ("network", "--ip-range", "a subnet"),
        ] {
            let text =
                explain(&Cli::try_parse_from(["swarmctl", object, "create", flag, "much", "x"]).unwrap_err());
            assert!(text.contains(flag) && text.contains(expected), "{text}");
            assert_eq!(text.matches("much").count(), 1, "{text}");
        }
    }
}
