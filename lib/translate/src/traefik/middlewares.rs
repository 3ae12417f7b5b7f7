//! Converts middlewares into the options of a route.
//!
//! Only a middleware that keeps nobody out may be dropped, with a note. Any other unknown setting is an error.

use proto::model::AuthUrl;

use super::draft::Draft;
use super::headers;
use super::redirect::Redirect;
use super::setup::{Setup, local_name};
use super::values::Values;

/// Chains may contain each other.
const MAX_MIDDLEWARES: usize = 100;

/// Applies the middlewares in their order.
pub(super) fn convert(draft: &mut Draft, setup: &Setup, mut names: Vec<String>) -> Result<(), String> {
    names.reverse();
    for _ in 0..=MAX_MIDDLEWARES {
        let Some(name) = names.pop() else { return Ok(()) };
        let about = |reason| format!("middleware {name}: {reason}");

        for (kind, settings) in setup.middleware(&name).map_err(about)?.sections() {
            if kind == "chain" {
                settings.only(&["middlewares"]).map_err(about)?;
                names
                    .extend(settings.list("middlewares").iter().rev().map(|member| qualified(member, &name)));
            } else {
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
            settings.only(&["sourcerange"])?;
            draft.allow(&settings.list("sourcerange"))?;
        }
        "ratelimit" => rate_limit(draft, settings)?,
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
        "redirectregex" => draft.redirects.push(Redirect::parse(settings)?),
        "redirectscheme" if settings.get("scheme") == Some("https") => {}
        "compress" if settings.switch("") == Some(false) => {}
        "compress" if settings.only(&[]).is_ok() => draft.switch_on("compress"),

        "compress" => draft.note(format!("{name} is left out, because the option compress has no settings")),
        "retry" | "circuitbreaker" => {
            draft.note(format!(
                "{name} is left out, because routes avoid failed tasks and retry by themselves"
            ));
        }
        _ => return Err(format!("routes have nothing like this {kind}")),
    }
    Ok(())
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
    settings.only(&["address", "authresponseheaders", "trustforwardheader", "maxresponsebodysize"])?;
    if !draft.stripped_prefixes.is_empty() {
        return Err("it follows stripprefix, but a route asks about the whole path".into());
    }

    let address = settings.get("address").ok_or("it has no address")?;
    draft.set("forward-auth", address);
    settings.list("authresponseheaders").into_iter().for_each(|header| draft.set("auth-header", header));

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

fn rate_limit(draft: &mut Draft, settings: &Values) -> Result<(), String> {
    settings.only(&["average", "period", "burst"])?;
    let Some(average) = settings.get("average").filter(|average| *average != "0") else { return Ok(()) };

    let period = settings.get("period").unwrap_or("1");
    let unit = if period.parse::<u32>().is_ok() { "s" } else { "" };
    draft.set("rate-limit", format!("{average}/{period}{unit}"));
    draft.set("burst", settings.get("burst").filter(|burst| *burst != "0").unwrap_or("1"));
    draft.note("each entry node counts the requests for rate-limit by itself");
    Ok(())
}
