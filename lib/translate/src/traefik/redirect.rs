//! Recognizes the usual forms of `redirectregex`: to another host name, from well-known paths, and for convenience.

use super::pattern;
use super::values::Values;

const UNKNOWN: &str = "routes have no regular expressions, and this is none of the usual redirects";
const WELL_KNOWN: &str = "/.well-known/";
/// Stands for a group that matches no slash.
const ANY_HOST: &str = "<host>";

/// The spellings of an expression, and the one that the forms below expect.
const SPELLINGS: [(&str, &str); 10] = [
    (r"\.", "."),
    (r"\/", "/"),
    ("(?:", "("),
    ("(.+)", "(.*)"),
    ("([^/]+)", ANY_HOST),
    ("([^/]*)", ANY_HOST),
    ("https?://", "https://"),
    ("(card|cal)dav", "(caldav|carddav)"),
    ("(cal|card)dav", "(caldav|carddav)"),
    ("ca(l|rd)dav", "(caldav|carddav)"),
];

#[derive(Clone)]
pub(super) struct Redirect {
    form: Form,
    status: &'static str,
}

#[derive(Clone)]
enum Form {
    /// Keeps the path.
    Host {
        from: Vec<String>,
        to: String,
    },
    WithoutWww,
    WithWww,
    /// Discovery, as of calendars and contacts (RFC 6764). `None` matches every host name.
    WellKnown {
        host: Option<String>,
        paths: Vec<String>,
        target: String,
    },
}

pub(super) enum Recognized {
    Redirect(Redirect),
    /// A route does the same by itself.
    ToHttps,
    /// The redirect only saves typing. The text says which URL it completes.
    Convenience(&'static str),
}

impl Redirect {
    pub fn recognize(settings: &Values) -> Result<Recognized, String> {
        settings.only(&["regex", "replacement", "permanent"])?;
        let status = if settings.is_on("permanent") { "308" } else { "307" };
        let rewrite = Rewrite::new(settings);

        if rewrite.source == "http://(.*)" && rewrite.target == "https://$1" {
            return Ok(Recognized::ToHttps);
        }
        if let Some(form) = rewrite.well_known().or_else(|| rewrite.other_host()) {
            return Ok(Recognized::Redirect(Self { form, status }));
        }
        Ok(Recognized::Convenience(rewrite.convenience().ok_or(UNKNOWN)?))
    }

    /// Reads a `replacepathregex` of well-known paths, whose clients also follow a redirect.
    pub fn from_replaced_path(settings: &Values) -> Option<Self> {
        Some(Self { form: Rewrite::new(settings).well_known()?, status: "307" })
    }

    pub const fn depends_on_host(&self) -> bool {
        !matches!(self.form, Form::WellKnown { host: None, .. })
    }

    /// Returns the paths that are redirected, each with its target and the status.
    pub fn for_host(&self, host: &str) -> Vec<(&str, String, &'static str)> {
        let to_host = |name: &str| ("", format!("https://{name}"), self.status);

        match &self.form {
            Form::Host { from, to } if to != host && from.iter().any(|name| name == host) => {
                vec![to_host(to)]
            }
            Form::WithoutWww => Vec::from_iter(host.strip_prefix("www.").map(to_host)),
            Form::WithWww if !host.starts_with("www.") => vec![to_host(&format!("www.{host}"))],
            Form::WellKnown { host: only, paths, target }
                if only.as_ref().is_none_or(|only| only == host) =>
            {
                paths.iter().map(|path| (path.as_str(), target.clone(), self.status)).collect()
            }
            Form::Host { .. } | Form::WithWww | Form::WellKnown { .. } => Vec::new(),
        }
    }
}

/// An expression and its replacement, in their usual spelling.
struct Rewrite {
    source: String,
    /// The expression ends in `$`.
    is_anchored: bool,
    /// The expression has `(www.)?`, as a group that the replacement counts.
    captures_www: bool,
    target: String,
}

impl Rewrite {
    fn new(settings: &Values) -> Self {
        let regex = settings.get("regex").unwrap_or_default();
        let usual = SPELLINGS.iter().fold(regex.to_owned(), |text, (old, new)| text.replace(old, new));
        let replacement = settings.get("replacement").unwrap_or_default();

        Self {
            source: usual.replace(['^', '$'], ""),
            is_anchored: regex.trim_end_matches(')').ends_with('$'),
            captures_www: regex.contains("(www"),
            target: replacement.replace("${1}", "$1").replace("${2}", "$2"),
        }
    }

    fn well_known(&self) -> Option<Form> {
        let (origin, names) = self.source.split_once(WELL_KNOWN)?;
        let (host, target) = match origin {
            "" => (None, self.target.as_str()),
            "https://(.*)" | "https://<host>" => (None, self.target.strip_prefix("https://$1")?),
            _ => (Some(host_name(origin.strip_prefix("https://")?)?), self.target.as_str()),
        };

        let names = names.strip_prefix('(').and_then(|inner| inner.strip_suffix(')')).unwrap_or(names);
        let paths = names.split('|').map(|name| Some(format!("{WELL_KNOWN}{}", pattern::literal(name)?)));
        let paths = paths.collect::<Option<_>>()?;
        (!target.contains('$')).then(|| Form::WellKnown { host, paths, target: target.into() })
    }

    fn other_host(&self) -> Option<Form> {
        let from = self.source.strip_prefix("https://")?.strip_suffix("(.*)")?;
        let rest = if self.captures_www { "$2" } else { "$1" };
        let to = self.target.strip_prefix("https://")?.strip_suffix(rest)?;
        let (from, to) = from.strip_suffix('/').zip(to.strip_suffix('/')).unwrap_or((from, to));

        let from = match (from, to) {
            ("www." | "(www.)?", "") => return Some(Form::WithoutWww),
            ("(www.)?", "www.") => return Some(Form::WithWww),
            _ => match from.strip_prefix("(www.)?") {
                Some(domain) => vec![host_name(domain)?, host_name(&format!("www.{domain}"))?],
                None => vec![host_name(from)?],
            },
        };
        Some(Form::Host { from, to: host_name(to)? })
    }

    /// These match single URLs, and lead further into the same site.
    fn convenience(&self) -> Option<&'static str> {
        if !self.is_anchored {
            return None;
        }

        let source = self.source.replace(['(', ')'], "");
        let last_segment = source.rsplit('/').next()?;
        let is_one_group = self.source.matches('(').count() == 1;
        let is_whole_url = self.source.starts_with('(') && self.source.ends_with(')');
        let with_slash = if is_whole_url { "$1/".to_owned() } else { format!("$1/{last_segment}/") };
        if is_one_group && self.target == with_slash && !last_segment.contains(".*") {
            return Some("a path without its final slash, which only strip-prefix adds");
        }

        let host = source.strip_prefix("https://")?.trim_end_matches('?').trim_end_matches('/');
        let own_site = if host == ANY_HOST { "$1".to_owned() } else { host_name(host)? };
        let is_inward =
            self.target.starts_with(&format!("https://{own_site}/")) || self.target.starts_with('/');
        is_inward.then_some("the start page, which a route cannot redirect by itself")
    }
}

fn host_name(text: &str) -> Option<String> {
    let name = pattern::literal(text)?;
    (!name.contains(['/', ':']) && !name.ends_with('.')).then(|| name.to_lowercase())
}
