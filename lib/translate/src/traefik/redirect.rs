//! Recognizes the usual forms of `redirectregex`: to another host name, and from well-known paths.

use super::values::Values;

const UNKNOWN: &str = "routes have no regular expressions, and this is none of the usual redirects";

#[derive(Clone)]
pub(super) struct Redirect {
    form: Form,
    status: &'static str,
}

#[derive(Clone)]
enum Form {
    /// Keeps the path.
    Host {
        from: String,
        to: String,
    },
    WithoutWww,
    /// The discovery of calendars and contacts (RFC 6764). `None` matches every host name.
    Dav {
        host: Option<String>,
        target: String,
    },
}

impl Redirect {
    pub fn parse(settings: &Values) -> Result<Self, String> {
        settings.only(&["regex", "replacement", "permanent"])?;
        let regex = settings.get("regex").unwrap_or_default();
        let replacement = settings.get("replacement").unwrap_or_default();

        let form = Form::parse(regex, &replacement.replace("${1}", "$1")).ok_or(UNKNOWN)?;
        Ok(Self { form, status: if settings.is_on("permanent") { "308" } else { "307" } })
    }

    /// Returns the paths that are redirected, each with its target and the status.
    pub fn for_host(&self, host: &str) -> Vec<(&'static str, String, &'static str)> {
        let to_host = |name: &str| ("", format!("https://{name}"), self.status);

        match &self.form {
            Form::Host { from, to } if from == host => vec![to_host(to)],
            Form::WithoutWww => Vec::from_iter(host.strip_prefix("www.").map(to_host)),
            Form::Dav { host: only, target } if only.as_ref().is_none_or(|only| only == host) => {
                ["/.well-known/caldav", "/.well-known/carddav"]
                    .map(|path| (path, target.clone(), self.status))
                    .into()
            }
            Form::Host { .. } | Form::Dav { .. } => Vec::new(),
        }
    }
}

impl Form {
    fn parse(regex: &str, replacement: &str) -> Option<Self> {
        let regex = regex.replace(r"\.", ".").replace(r"\/", "/").replace("(.+)", "(.*)");
        let regex = regex.trim_start_matches('^').trim_end_matches('$');
        let source = regex.strip_prefix("https://").or_else(|| regex.strip_prefix("https?://"))?;
        let target = replacement.strip_prefix("https://")?;

        if source == "www.(.*)" && target == "$1" {
            return Some(Self::WithoutWww);
        }
        if let Some((host, "(card|cal)dav" | "(?:card|cal)dav")) = source.split_once("/.well-known/") {
            let (host, target) = match host {
                "(.*)" => (None, target.strip_prefix("$1")?),
                _ => (Some(host_name(host)?), replacement),
            };
            return (!target.contains('$')).then(|| Self::Dav { host, target: target.into() });
        }

        let from = source.strip_suffix("(.*)")?;
        let to = target.strip_suffix("$1")?;
        let (from, to) = from.strip_suffix('/').zip(to.strip_suffix('/')).unwrap_or((from, to));
        Some(Self::Host { from: host_name(from)?, to: host_name(to)? })
    }
}

fn host_name(text: &str) -> Option<String> {
    let is_literal = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    (is_literal && !text.is_empty() && !text.ends_with('.')).then(|| text.to_lowercase())
}
