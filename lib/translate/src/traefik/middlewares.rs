//! Converts middlewares into the options of a route.
//!
//! Only a middleware that keeps nobody out, or that the user names, may be dropped, with a note. Any other unknown
//! setting is an error.

use std::collections::BTreeSet;

use proto::model::AuthUrl;

use super::draft::Draft;
use super::redirect::{Recognized, Redirect};
use super::setup::{Setup, local_name};
use super::values::Values;
use super::{headers, pattern};

/// Chains may contain each other.
const MAX_MIDDLEWARES: usize = 100;

const FORWARD_AUTH_SETTINGS: [&str; 7] = [
    "address",
    "authresponseheaders",
    "authresponseheadersregex",
    "trustforwardheader",
    "maxresponsebodysize",
    "preservelocationheader",
    "preserverequestmethod",
];

/// The settings that are dropped, with their notes.
const FORWARD_AUTH_DIFFERENCES: [(&str, &str); 3] = [
    (
        "authrequestheaders",
        "forward-auth sends the server all headers of a request, not only the listed ones",
    ),
    (
        "addauthcookiestoresponse",
        "forward-auth passes on all cookies of an approval, not only the listed ones",
    ),
    ("tls.insecureskipverify", "forward-auth verifies the server's certificate"),
];

/// Applies the middlewares in their order.
pub(super) fn convert(draft: &mut Draft, setup: &Setup, mut names: Vec<String>) -> Result<(), String> {
    let mut applied = BTreeSet::new();
    names.reverse();

    for _ in 0..=MAX_MIDDLEWARES {
        let Some(name) = names.pop() else { return Ok(()) };
        if setup.skips(&name) {
            draft.note(format!("{name} is left out with all that it protects, because of --skip-middleware"));
            continue;
        }

        let about = |reason| format!("middleware {name}: {reason}");
        for (kind, settings) in setup.middleware(&name).map_err(about)?.sections() {
            if kind == "chain" {
                settings.only(&["middlewares"]).map_err(about)?;
                names
                    .extend(settings.list("middlewares").iter().rev().map(|member| qualified(member, &name)));
            } else if applied.insert((local_name(&name), kind.clone())) {
                apply(draft, &name, &kind, &settings).map_err(about)?;
            }
        }
    }
    Err(format!("it has more than {MAX_MIDDLEWARES} middlewares"))
}

/// A member without a provider has the provider of its chain.
fn qualified(member: &str, chain: &str) -> String {
    match chain.split_once('@') {
        Some((_, provider)) if !member.contains('@') => format!("{member}@{provider}"),
        _ => member.into(),
    }
}

fn apply(draft: &mut Draft, name: &str, kind: &str, settings: &Values) -> Result<(), String> {
    match kind {
        "basicauth" => basic_auth(draft, name, settings)?,
        "forwardauth" => forward_auth(draft, settings)?,
        "ipallowlist" | "ipwhitelist" => {
            settings.only(&["sourcerange", "rejectstatuscode"])?;
            if settings.get("rejectstatuscode").is_some_and(|status| status != "403") {
                draft.note(format!("the status of {name} is left out, because allow answers 403"));
            }
            draft.allow(&settings.list("sourcerange"))?;
        }
        "ratelimit" => rate_limit(draft, name, settings)?,
        "buffering" => {
            if let Some(bytes) = settings.get("maxrequestbodybytes").filter(|bytes| *bytes != "0") {
                draft.set("max-body", bytes);
            }
            draft.note(format!("{name} keeps only its limit for requests, because routes stream all bodies"));
        }

        "headers" => headers::convert(draft, settings)?,
        "stripprefix" if draft.stripped_prefixes.is_empty() => {
            settings.only(&["prefixes", "forceslash"])?;
            draft.stripped_prefixes.extend(settings.list("prefixes").into_iter().map(String::from));
        }
        "stripprefixregex" if draft.stripped_prefixes.is_empty() => {
            for regex in settings.list("regex") {
                let prefix = pattern::literal(regex.trim_start_matches('^'));
                draft.stripped_prefixes.push(prefix.ok_or("routes have no regular expressions")?);
            }
        }
        "redirectregex" => match Redirect::recognize(settings)? {
            Recognized::Redirect(redirect) => draft.redirects.push(redirect),
            Recognized::ToHttps => {}
            Recognized::Convenience(source) => {
                draft.note(format!("{name} is left out: it redirects {source}"));
            }
        },
        "replacepathregex" => {
            draft.redirects.push(Redirect::from_replaced_path(settings).ok_or("routes rewrite no paths")?);
            draft.note(format!("{name} becomes a redirect, because routes rewrite no paths"));
        }
        "redirectscheme" if settings.get("scheme") == Some("https") => {}
        "compress" if settings.switch("") == Some(false) => {}
        "compress" if settings.only(&[]).is_ok() => draft.switch_on("compress"),

        _ => {
            let reason =
                reason_to_drop(kind).ok_or_else(|| format!("routes have nothing like this {kind}"))?;
            draft.note(format!("{name} is left out, because {reason}"));
        }
    }
    Ok(())
}

fn reason_to_drop(kind: &str) -> Option<&'static str> {
    match kind {
        "compress" => Some("the option compress has no settings"),
        "retry" | "circuitbreaker" => Some("routes avoid failed tasks and retry by themselves"),
        "errors" => Some("routes replace no error pages, not even with a login page"),
        "contenttype" => Some("routes do not guess a Content-Type"),
        _ => None,
    }
}

/// The hashes stay out of the output, which may end up in a log.
fn basic_auth(draft: &mut Draft, name: &str, settings: &Values) -> Result<(), String> {
    settings.only(&["users", "usersfile", "realm", "removeheader"])?;

    let secret =
        local_name(name).replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_', "-");
    draft.set("basic-auth", format!("secret:{secret}"));
    draft.note(format!("copy the users of {name} into the file {secret}.htpasswd"));

    if settings.is_on("removeheader") {
        draft.set("request-header", "-Authorization");
    }
    if settings.get("realm").is_some() {
        draft.note(format!("the realm of {name} is left out, because a route chooses its own"));
    }
    Ok(())
}

fn forward_auth(draft: &mut Draft, settings: &Values) -> Result<(), String> {
    settings
        .only(&[FORWARD_AUTH_SETTINGS.as_slice(), &FORWARD_AUTH_DIFFERENCES.map(|(key, _)| key)].concat())?;
    if !draft.stripped_prefixes.is_empty() {
        return Err("it follows stripprefix, but a route asks about the whole path".into());
    }

    let address = settings.get("address").ok_or("it has no address")?;
    draft.set("forward-auth", address);
    settings.list("authresponseheaders").into_iter().for_each(|header| draft.set("auth-header", header));
    if let Some(regex) = settings.get("authresponseheadersregex") {
        let prefix = regex.strip_prefix('^').and_then(|rest| pattern::literal(rest.trim_end_matches(".*")));
        draft.set("auth-header", prefix.ok_or("routes copy headers only by their name or its start")? + "*");
    }
    if settings.is_on("preserverequestmethod") {
        draft.switch_on("auth-keep-method");
    }

    for (_, difference) in FORWARD_AUTH_DIFFERENCES.iter().filter(|(key, _)| settings.enables(key)) {
        draft.note(*difference);
    }

    if let Ok(url) = address.parse::<AuthUrl>() {
        draft.note(match url.service() {
            Some(service) => {
                format!("forward-auth needs {service} to be a service of this project, or the full name of another")
            }
            None => format!(
                "forward-auth gets 403 if {} is a route of this swarm: in that case, begin its URL with \
                 http://SERVICE:PORT",
                url.host
            ),
        });
    }
    Ok(())
}

fn rate_limit(draft: &mut Draft, name: &str, settings: &Values) -> Result<(), String> {
    settings.only(&["average", "period", "burst", "sourcecriterion.ipstrategy"])?;
    let Some(average) = settings.get("average").filter(|average| *average != "0") else { return Ok(()) };

    let period = settings.get("period").unwrap_or("1");
    let unit = if period.parse::<u32>().is_ok() { "s" } else { "" };
    draft.set("rate-limit", format!("{average}/{period}{unit}"));
    draft.set("burst", settings.get("burst").filter(|burst| *burst != "0").unwrap_or("1"));
    draft.note("each entry node counts the requests for rate-limit by itself");

    if settings.enables("sourcecriterion") {
        draft.note(format!(
            "unlike {name}, rate-limit counts a balancer's clients as one until you add trust="
        ));
    }
    Ok(())
}
