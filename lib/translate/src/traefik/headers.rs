//! Converts the middleware `headers`.

use std::collections::BTreeMap;

use super::draft::Draft;
use super::values::Values;

/// The switches that add a fixed header to responses.
const SWITCHES: [(&str, &str, &str); 3] = [
    ("framedeny", "X-Frame-Options", "DENY"),
    ("contenttypenosniff", "X-Content-Type-Options", "nosniff"),
    ("browserxssfilter", "X-Xss-Protection", "1; mode=block"),
];

/// The settings whose value is a header of responses. They override the switches.
const VALUES: [(&str, &str); 7] = [
    ("customframeoptionsvalue", "X-Frame-Options"),
    ("custombrowserxssvalue", "X-Xss-Protection"),
    ("contentsecuritypolicy", "Content-Security-Policy"),
    ("contentsecuritypolicyreportonly", "Content-Security-Policy-Report-Only"),
    ("referrerpolicy", "Referrer-Policy"),
    ("permissionspolicy", "Permissions-Policy"),
    ("featurepolicy", "Feature-Policy"),
];

const OTHERS: [&str; 5] =
    ["customrequestheaders", "customresponseheaders", "stsseconds", "stsincludesubdomains", "stspreload"];

/// These only tune when Traefik redirects to HTTPS and sends HSTS, which a route does by itself.
const IMPLIED: [&str; 4] = ["sslredirect", "forcestsheader", "sslproxyheaders", "hostsproxyheaders"];

/// With any of these, Traefik answers CORS preflight requests itself. Without a list of origins, it refuses them all.
const PREFLIGHT: [&str; 3] =
    ["accesscontrolallowmethods", "accesscontrolallowheaders", "accesscontrolmaxage"];

/// The headers with which the answer to a preflight permits more than a simple request.
const PREFLIGHT_GRANTS: [&str; 3] =
    ["Access-Control-Allow-Methods", "Access-Control-Allow-Headers", "Access-Control-Allow-Private-Network"];

pub(super) fn convert(draft: &mut Draft, settings: &Values) -> Result<(), String> {
    let known: [&[&str]; 5] =
        [&SWITCHES.map(|(key, ..)| key), &VALUES.map(|(key, _)| key), &OTHERS, &IMPLIED, &PREFLIGHT];
    settings.only(&known.concat())?;

    if PREFLIGHT.into_iter().filter_map(|key| settings.get(key)).any(|value| value != "0") {
        refuse_preflights(draft)?;
    }

    for (name, value) in settings.section("customrequestheaders").iter() {
        // The proxy sets this one itself.
        if (name, value) != ("x-forwarded-proto", "https") {
            draft.set("request-header", edit(&title_case(name), value));
        }
    }

    // A response passes the middlewares in reverse, so the first one has the last word.
    for (name, value) in response_headers(settings) {
        let is_same_header =
            |edit: &str| edit.trim_start_matches('-').split(':').next() == Some(name.as_str());
        let is_set = draft.values("response-header").any(is_same_header);
        if is_set {
            draft.note(format!("several middlewares set {name}, and the first one counts"));
        } else {
            draft.set("response-header", edit(&name, &value));
        }
    }

    if let Some(seconds) = settings.get("stsseconds").filter(|seconds| *seconds != "0") {
        if draft.values("hsts").next().is_some() {
            draft.note("several middlewares set HSTS, and the first one counts");
            return Ok(());
        }
        draft.set("hsts", seconds);
        draft.set("hsts-subdomains", settings.is_on("stsincludesubdomains").to_string());
        draft.set("hsts-preload", settings.is_on("stspreload").to_string());
    }
    Ok(())
}

/// The task's `Access-Control-Allow-Origin` stays, because Traefik also passes it on for simple requests.
fn refuse_preflights(draft: &mut Draft) -> Result<(), String> {
    if draft.values("response-header").any(|edit| edit.starts_with("Access-Control-Allow-")) {
        return Err("an earlier middleware adds CORS headers to its answers to preflight requests".into());
    }

    for name in PREFLIGHT_GRANTS {
        draft.set("response-header", edit(name, ""));
    }
    draft.note(
        "the CORS settings allow no origin, so the route removes the headers that grant a preflight request",
    );
    Ok(())
}

/// Custom headers override the other settings.
fn response_headers(settings: &Values) -> BTreeMap<String, String> {
    let custom = settings.section("customresponseheaders");
    let switched =
        SWITCHES.into_iter().filter_map(|(key, name, value)| settings.is_on(key).then_some((name, value)));
    let valued = VALUES.into_iter().filter_map(|(key, name)| Some((name, settings.get(key)?)));

    let mut headers = BTreeMap::new();
    headers.extend(switched.map(owned));
    headers.extend(valued.map(owned));
    headers.extend(custom.iter().map(owned));
    headers
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (title_case(name), value.into())
}

/// An empty value removes the header.
fn edit(name: &str, value: &str) -> String {
    if value.is_empty() { format!("-{name}") } else { format!("{name}:{value}") }
}

fn title_case(name: &str) -> String {
    let mut title = String::new();
    for letter in name.chars() {
        let begins_word = title.is_empty() || title.ends_with('-');
        title.push(if begins_word { letter.to_ascii_uppercase() } else { letter });
    }
    title
}
