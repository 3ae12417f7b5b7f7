//! Changes the settings of an image by instructions of a Dockerfile, for an import or a commit.

use std::path::Path;
use std::str::Chars;

use serde_json::{Value, json};

use crate::error::Error;
use crate::request::Request;

/// Bounds what variables can add to one instruction, since each instruction can double a variable.
const MAX_EXPANDED_BYTES: usize = 128 << 10;

/// Applies the instructions in the parameters `changes`. They see the variables and the directory of `settings`, else of `inherited`.
pub fn apply_all(request: &Request, inherited: &Value, settings: &mut Value) -> Result<(), Error> {
    for change in request.parameters("changes").flat_map(str::lines).filter(|line| !line.trim().is_empty()) {
        apply(change, inherited, settings).ok_or_else(|| {
            let known = "CMD, ENTRYPOINT, ENV, EXPOSE, HEALTHCHECK, LABEL, ONBUILD, STOPSIGNAL, USER, VOLUME or WORKDIR";
            Error::invalid(format!("invalid change {change:?}: expected {known} with its values"))
        })?;
    }
    Ok(())
}

/// Returns `None` if the instruction is wrong, or is not one for the settings of an image.
fn apply(instruction: &str, inherited: &Value, settings: &mut Value) -> Option<()> {
    let (keyword, rest) = instruction.trim().split_once(char::is_whitespace)?;
    let rest = rest.trim();
    let list = serde_json::from_str::<Vec<String>>(rest).ok();
    let command = || list.as_ref().map_or_else(|| json!(["/bin/sh", "-c", rest]), |list| json!(list));
    let variables = [&settings["Env"], &inherited["Env"]].into_iter().filter_map(Value::as_array).flatten();
    let words = words(rest, &Vec::from_iter(variables.filter_map(|entry| entry.as_str()?.split_once('='))));
    match keyword.to_ascii_uppercase().as_str() {
        "CMD" => settings["Cmd"] = command(),
        "ENTRYPOINT" => settings["Entrypoint"] = command(),
        "HEALTHCHECK" => settings["Healthcheck"] = health_check(rest)?,
        "ONBUILD" => {
            let mut all: Vec<String> = serde_json::from_value(settings["OnBuild"].take()).unwrap_or_default();
            all.retain(|other| other != rest);
            all.push(rest.to_owned());
            settings["OnBuild"] = all.into();
        }
        "STOPSIGNAL" => settings["StopSignal"] = words?.join(" ").into(),
        "USER" => settings["User"] = words?.join(" ").into(),
        "WORKDIR" => {
            let current = settings["WorkingDir"].as_str().or(inherited["WorkingDir"].as_str());
            let directory = Path::new("/").join(current.unwrap_or_default()).join(words?.join(" "));
            settings["WorkingDir"] = directory.to_str()?.into();
        }
        "LABEL" => {
            for (name, value) in pairs(&words?)? {
                settings["Labels"][name] = value.into();
            }
        }
        "VOLUME" => {
            for path in list.or(words)? {
                settings["Volumes"][path] = json!({});
            }
        }
        "EXPOSE" => {
            for word in words?.iter().flat_map(|word| word.split_whitespace()) {
                let (port, protocol) = word.split_once('/').unwrap_or((word, "tcp"));
                let protocol =
                    ["tcp", "udp", "sctp"].into_iter().find(|known| known.eq_ignore_ascii_case(protocol))?;
                settings["ExposedPorts"][format!("{}/{protocol}", port.parse::<u16>().ok()?)] = json!({});
            }
        }
        "ENV" => {
            let mut all: Vec<String> = serde_json::from_value(settings["Env"].take()).unwrap_or_default();
            for (name, value) in pairs(&words?)? {
                all.retain(|variable| variable.split('=').next() != Some(&name));
                all.push(format!("{name}={value}"));
            }
            settings["Env"] = all.into();
        }
        _ => return None,
    }
    Some(())
}

/// Reads `NONE`, or `CMD` with a command, after options such as `--interval=5s`.
fn health_check(mut text: &str) -> Option<Value> {
    let mut check = json!({});
    while let Some(option) = text.strip_prefix("--") {
        let (option, rest) = option.split_once(char::is_whitespace)?;
        let (name, value) = option.split_once('=')?;
        let nanos = || u64::try_from(humantime::parse_duration(value).ok()?.as_nanos()).ok();
        let (field, number) = match name {
            "interval" => ("Interval", nanos()?),
            "timeout" => ("Timeout", nanos()?),
            "start-period" => ("StartPeriod", nanos()?),
            "start-interval" => ("StartInterval", nanos()?),
            "retries" => ("Retries", value.parse::<u32>().ok()?.into()),
            _ => return None,
        };
        (check[field], text) = (number.into(), rest.trim_start());
    }
    check["Test"] = match text.split_once(char::is_whitespace) {
        None if text.eq_ignore_ascii_case("NONE") => json!(["NONE"]),
        Some((kind, command)) if kind.eq_ignore_ascii_case("CMD") => {
            match serde_json::from_str::<Vec<String>>(command) {
                Ok(words) => std::iter::once("CMD".to_owned()).chain(words).collect(),
                Err(_) => json!(["CMD-SHELL", command.trim()]),
            }
        }
        _ => return None,
    };
    Some(check)
}

/// Reads `a=1 b="2 3"`, or the older form `a 1 2`.
fn pairs(words: &[String]) -> Option<Vec<(String, String)>> {
    match words {
        [name, value @ ..] if !name.contains('=') && !value.is_empty() => {
            Some(vec![(name.clone(), value.join(" "))])
        }
        _ => words
            .iter()
            .map(|word| word.split_once('=').map(|(name, value)| (name.into(), value.into())))
            .collect(),
    }
}

/// Splits at spaces that are neither quoted nor escaped, and replaces variables. Returns `None` if a quote does not end.
fn words(text: &str, variables: &[(&str, &str)]) -> Option<Vec<String>> {
    let (mut words, mut quote, mut chars) = (vec![String::new()], None, text.chars());
    let mut room = MAX_EXPANDED_BYTES;
    while let Some(c) = chars.next() {
        match (c, quote) {
            ('"' | '\'', None) => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            ('\\', None | Some('"')) => words.last_mut()?.push(chars.next()?),
            ('$', None | Some('"')) => {
                let value = variable(&mut chars, variables)?;
                room = room.checked_sub(value.len())?;
                words.last_mut()?.push_str(value);
            }
            (' ' | '\t', None) => words.push(String::new()),
            _ => words.last_mut()?.push(c),
        }
    }
    words.retain(|word| !word.is_empty());
    quote.is_none().then_some(words)
}

/// Reads what follows a `$`: `A`, `{A}`, `{A:-default}` or `{A:+alternative}`. Returns its value, or `None` for another form.
fn variable<'a>(chars: &mut Chars<'a>, variables: &[(&str, &'a str)]) -> Option<&'a str> {
    let split_name = |text: &'a str| {
        text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
    };
    let value_of =
        |wanted: &str| variables.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value);
    let Some(braced) = chars.as_str().strip_prefix('{') else {
        let (name, rest) = split_name(chars.as_str());
        *chars = rest.chars();
        return Some(if name.is_empty() { "$" } else { value_of(name) });
    };
    let (inner, rest) = braced.split_once('}').filter(|(inner, _)| !inner.contains('$'))?;
    *chars = rest.chars();
    let (name, modifier) = split_name(inner);
    let value = value_of(name);
    match modifier.split_at_checked(2) {
        Some((":-", default)) => Some(if value.is_empty() { default } else { value }),
        Some((":+", alternative)) => Some(if value.is_empty() { "" } else { alternative }),
        _ => modifier.is_empty().then_some(value),
    }
}

/// An instruction changes nothing when it is applied again, unless it builds on a variable or on the working directory.
#[cfg(any(test, feature = "fuzzing"))]
pub const CHANGES: fuzz_target::Target = fuzz_target::Target {
    name: "import-changes",
    seeds: || {
        fuzz_target::texts(&[
            r#"ENV A=1 B="2 3""#,
            r#"CMD ["a"]"#,
            "EXPOSE 53/udp",
            "LABEL a b",
            "VOLUME /a",
            "USER ${A:-b}",
        ])
    },
    check: |input| {
        let (instruction, mut once) = (str::from_utf8(input).ok()?, json!({}));
        apply(instruction, &Value::Null, &mut once)?;
        if !instruction.contains('$') && once["WorkingDir"].is_null() {
            let mut twice = once.clone();
            assert_eq!((apply(instruction, &Value::Null, &mut twice), twice), (Some(()), once));
        }
        Some(())
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_become_settings() {
        let mut settings = json!({});
        let changes = [
            r#"ENV A=1 B="2 3""#,
            "env A 4 5",
            "CMD echo a",
            r#"ENTRYPOINT ["x"]"#,
            "EXPOSE 80 53/udp",
            "LABEL a=b",
            "HEALTHCHECK --interval=2s --retries=4 CMD test -e /a",
            "ONBUILD RUN make",
        ];
        changes.iter().for_each(|change| apply(change, &Value::Null, &mut settings).unwrap());
        let expected = json!({
            "Env": ["B=2 3", "A=4 5"], "Cmd": ["/bin/sh", "-c", "echo a"], "Entrypoint": ["x"],
            "ExposedPorts": { "80/tcp": {}, "53/udp": {} }, "Labels": { "a": "b" }, "OnBuild": ["RUN make"],
            "Healthcheck": { "Test": ["CMD-SHELL", "test -e /a"], "Interval": 2_000_000_000, "Retries": 4 },
        });
        assert_eq!(settings, expected);
        assert_eq!(
            ["RUN x", "ENV A", "EXPOSE x", "LABEL a='b", "CMD"].map(|wrong| apply(
                wrong,
                &Value::Null,
                &mut settings
            )),
            [None; 5]
        );
    }

    #[test]
    fn instructions_build_on_variables_and_the_working_directory() {
        let inherited = json!({ "Env": ["PATH=/bin", "PORT=80"], "WorkingDir": "/srv" });
        let mut settings = json!({});
        let changes = [
            "ENV PATH=/opt:$PATH",
            r#"LABEL a="${PATH}s" b='$PATH' c=\$PATH d=${NONE:-5}$ e=${PORT:+yes}$NONE"#,
            "EXPOSE $PORT 81",
            "WORKDIR app",
            "CMD echo $PATH",
        ];
        changes.iter().for_each(|change| apply(change, &inherited, &mut settings).unwrap());
        let expected = json!({
            "Env": ["PATH=/opt:/bin"], "ExposedPorts": { "80/tcp": {}, "81/tcp": {} }, "WorkingDir": "/srv/app",
            "Labels": { "a": "/opt:/bins", "b": "$PATH", "c": "$PATH", "d": "5$", "e": "yes" },
            "Cmd": ["/bin/sh", "-c", "echo $PATH"],
        });
        assert_eq!(settings, expected);
        assert_eq!(
            ["USER ${A", "USER ${A#b}", "USER ${A:-$B}"].map(|wrong| apply(wrong, &inherited, &mut settings)),
            [None; 3]
        );
        assert!((0..20).any(|_| apply("ENV PATH=$PATH$PATH", &inherited, &mut settings).is_none()));
    }
}
