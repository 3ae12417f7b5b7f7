//! Changes the settings of an image by instructions of a Dockerfile, for an import or a commit.

use serde_json::{Value, json};

use crate::error::Error;
use crate::request::Request;

/// Applies the instructions in the parameters `changes`.
pub fn apply_all(request: &Request, settings: &mut Value) -> Result<(), Error> {
    for change in request.parameters("changes").flat_map(str::lines).filter(|line| !line.trim().is_empty()) {
        apply(change, settings).ok_or_else(|| {
            let known = "CMD, ENTRYPOINT, ENV, EXPOSE, HEALTHCHECK, LABEL, ONBUILD, STOPSIGNAL, USER, VOLUME or WORKDIR";
            Error::invalid(format!("invalid change {change:?}: expected {known} with its values"))
        })?;
    }
    Ok(())
}

/// Returns `None` if the instruction is wrong, or is not one for the settings of an image.
fn apply(instruction: &str, settings: &mut Value) -> Option<()> {
    let (keyword, rest) = instruction.trim().split_once(char::is_whitespace)?;
    let rest = rest.trim();
    let list = serde_json::from_str::<Vec<String>>(rest).ok();
    let command = || list.as_ref().map_or_else(|| json!(["/bin/sh", "-c", rest]), |list| json!(list));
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
        "STOPSIGNAL" => settings["StopSignal"] = rest.into(),
        "USER" => settings["User"] = rest.into(),
        "WORKDIR" => settings["WorkingDir"] = rest.into(),
        "LABEL" => pairs(rest)?.into_iter().for_each(|(name, value)| settings["Labels"][name] = value.into()),
        "VOLUME" => {
            for path in list.or_else(|| words(rest))? {
                settings["Volumes"][path] = json!({});
            }
        }
        "EXPOSE" => {
            for word in rest.split_whitespace() {
                let (port, protocol) = word.split_once('/').unwrap_or((word, "tcp"));
                let protocol =
                    ["tcp", "udp", "sctp"].into_iter().find(|known| known.eq_ignore_ascii_case(protocol))?;
                settings["ExposedPorts"][format!("{}/{protocol}", port.parse::<u16>().ok()?)] = json!({});
            }
        }
        "ENV" => {
            let mut all: Vec<String> = serde_json::from_value(settings["Env"].take()).unwrap_or_default();
            for (name, value) in pairs(rest)? {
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
fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let words = words(text)?;
    match &words[..] {
        [name, value @ ..] if !name.contains('=') && !value.is_empty() => {
            Some(vec![(name.clone(), value.join(" "))])
        }
        _ => words
            .iter()
            .map(|word| word.split_once('=').map(|(name, value)| (name.into(), value.into())))
            .collect(),
    }
}

/// Splits at spaces that are neither quoted nor escaped. Returns `None` if a quote does not end.
fn words(text: &str) -> Option<Vec<String>> {
    let (mut words, mut quote, mut chars) = (vec![String::new()], None, text.chars());
    while let Some(c) = chars.next() {
        match (c, quote) {
            ('"' | '\'', None) => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            ('\\', None | Some('"')) => words.last_mut()?.push(chars.next()?),
            (' ' | '\t', None) => words.push(String::new()),
            _ => words.last_mut()?.push(c),
        }
    }
    words.retain(|word| !word.is_empty());
    quote.is_none().then_some(words)
}

/// An instruction changes nothing when it is applied again.
#[cfg(any(test, feature = "fuzzing"))]
pub const CHANGES: fuzz_target::Target = fuzz_target::Target {
    name: "import-changes",
    seeds: || {
        fuzz_target::texts(&[r#"ENV A=1 B="2 3""#, r#"CMD ["a"]"#, "EXPOSE 53/udp", "LABEL a b", "VOLUME /a"])
    },
    check: |input| {
        let (instruction, mut once) = (str::from_utf8(input).ok()?, json!({}));
        apply(instruction, &mut once)?;
        let mut twice = once.clone();
        assert_eq!((apply(instruction, &mut twice), twice), (Some(()), once));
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
        changes.iter().for_each(|change| apply(change, &mut settings).unwrap());
        let expected = json!({
            "Env": ["B=2 3", "A=4 5"], "Cmd": ["/bin/sh", "-c", "echo a"], "Entrypoint": ["x"],
            "ExposedPorts": { "80/tcp": {}, "53/udp": {} }, "Labels": { "a": "b" }, "OnBuild": ["RUN make"],
            "Healthcheck": { "Test": ["CMD-SHELL", "test -e /a"], "Interval": 2_000_000_000, "Retries": 4 },
        });
        assert_eq!(settings, expected);
        assert_eq!(
            ["RUN x", "ENV A", "EXPOSE x", "LABEL a='b", "CMD"].map(|wrong| apply(wrong, &mut settings)),
            [None; 5]
        );
    }
}
