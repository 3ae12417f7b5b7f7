//! Converts the CORS settings of the middleware `headers`.
//!
//! Invariant: a route allows no origin that Traefik refuses.

use super::draft::Draft;
use super::pattern;
use super::values::Values;

const ORIGINS: &str = "accesscontrolalloworiginlist";
const ORIGIN_PATTERNS: &str = "accesscontrolalloworiginlistregex";
const METHODS: &str = "accesscontrolallowmethods";
const HEADERS: &str = "accesscontrolallowheaders";
const EXPOSED: &str = "accesscontrolexposeheaders";
const CREDENTIALS: &str = "accesscontrolallowcredentials";
const MAX_AGE: &str = "accesscontrolmaxage";

/// With any of these, Traefik answers preflight requests itself.
pub(super) const SETTINGS: [&str; 7] =
    [ORIGINS, ORIGIN_PATTERNS, METHODS, HEADERS, EXPOSED, CREDENTIALS, MAX_AGE];

/// The headers with which the answer to a preflight permits more than a simple request.
const PREFLIGHT_GRANTS: [&str; 3] =
    ["Access-Control-Allow-Methods", "Access-Control-Allow-Headers", "Access-Control-Allow-Private-Network"];

/// Browsers send these methods whatever the answer to a preflight lists.
const SIMPLE_METHODS: [&str; 3] = ["GET", "HEAD", "POST"];
/// No page can send or needs these headers, and routes refuse their names.
const CONNECTION_HEADERS: [&str; 6] =
    ["connection", "expect", "keep-alive", "te", "transfer-encoding", "upgrade"];
/// No browser keeps the answer to a preflight for longer.
const LONGEST_MAX_AGE_SECONDS: u64 = 24 * 3600;

pub(super) fn convert(draft: &mut Draft, settings: &Values) -> Result<(), String> {
    let mut values = SETTINGS.into_iter().filter_map(|key| settings.get(key));
    if values.all(|value| ["0", "false"].contains(&value)) {
        return Ok(());
    }

    if draft.answers_preflights {
        draft.note("several middlewares set CORS, and the first one counts");
        return Ok(());
    }
    if draft.values("response-header").any(|edit| edit.starts_with("Access-Control-Allow-")) {
        return Err("an earlier middleware adds CORS headers to its answers to preflight requests".into());
    }
    draft.answers_preflights = true;

    let origins = origins(draft, settings);
    if origins.is_empty() {
        refuse_preflights(draft);
    } else {
        allow(draft, settings, &origins);
    }
    Ok(())
}

fn origins(draft: &mut Draft, settings: &Values) -> Vec<String> {
    let mut origins = Vec::from_iter(settings.list(ORIGINS).into_iter().map(String::from));
    for regex in settings.list(ORIGIN_PATTERNS) {
        match pattern::anchored_literal(regex) {
            Some(origin) => origins.push(origin),
            None => draft.note(format!("the origins {regex} are left out: add cors=ORIGIN for each of them")),
        }
    }

    if origins.iter().any(|origin| origin == "*") {
        return vec!["*".into()];
    }

    // Traefik compares whole texts, so it knows no wildcard either.
    origins.retain(|origin| {
        let is_origin =
            origin.split_once("://").is_some_and(|(_, authority)| !authority.contains(['/', '*']));
        if !is_origin {
            draft.note(format!("{origin} is left out, because cors takes only SCHEME://HOST[:PORT]"));
        }
        is_origin
    });
    origins
}

/// A list that a route lacks allows everything, and one that Traefik lacks nothing.
fn allow(draft: &mut Draft, settings: &Values, origins: &[String]) {
    origins.iter().for_each(|origin| draft.set("cors", origin));

    let methods = settings.list(METHODS);
    if !methods.contains(&"*") {
        for method in SIMPLE_METHODS.iter().chain(&methods) {
            draft.set("cors-methods", method.to_uppercase());
        }
    }

    match header_names(settings, HEADERS).as_slice() {
        // Every page may send this header anyway.
        [] => draft.set("cors-headers", "Accept"),
        names if names.contains(&"*") => {}
        names => names.iter().for_each(|name| draft.set("cors-headers", *name)),
    }
    for name in header_names(settings, EXPOSED) {
        match name {
            "*" => draft.note("cors-expose takes no wildcard: name each header that pages read"),
            _ => draft.set("cors-expose", name),
        }
    }

    let max_age = settings.get(MAX_AGE).and_then(|seconds| seconds.parse::<u64>().ok());
    if let Some(seconds) = max_age.filter(|seconds| *seconds > 0) {
        draft.set("cors-max-age", seconds.min(LONGEST_MAX_AGE_SECONDS).to_string());
    }

    if settings.is_on(CREDENTIALS) && origins == ["*"] {
        draft.note("cors=* allows no credentials: name the origins that send any, and add cors-credentials");
    } else if settings.is_on(CREDENTIALS) {
        draft.switch_on("cors-credentials");
    }
}

fn header_names<'a>(settings: &'a Values, key: &str) -> Vec<&'a str> {
    let mut names = settings.list(key);
    names.retain(|name| !CONNECTION_HEADERS.contains(&name.to_lowercase().as_str()));
    names
}

/// The task's `Access-Control-Allow-Origin` stays, because Traefik also passes it on for simple requests.
fn refuse_preflights(draft: &mut Draft) {
    for name in PREFLIGHT_GRANTS {
        draft.set("response-header", format!("-{name}"));
    }
    draft.note(
        "the CORS settings allow no origin, so the route removes the headers that grant a preflight request",
    );
}
