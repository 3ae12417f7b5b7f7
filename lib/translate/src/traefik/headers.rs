//! Converts the middleware `headers`.

use std::collections::BTreeMap;

use super::cors;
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

/// These only tune when Traefik redirects to HTTPS and sends HSTS or `Vary`, which a route does by itself.
const IMPLIED: [&str; 6] = [
    "sslredirect",
    "ssltemporaryredirect",
    "forcestsheader",
    "sslproxyheaders",
    "hostsproxyheaders",
    "addvaryheader",
];

/// With these, Traefik serves only some host names.
const HOSTS: [&str; 3] = ["allowedhosts", "sslhost", "sslforcehost"];

/// People set these for WebSockets, which a route passes on by itself.
const CONNECTION_HEADERS: [&str; 2] = ["Connection", "Upgrade"];

pub(super) fn convert(draft: &mut Draft, settings: &Values) -> Result<(), String> {
    let known: [&[&str]; 6] = [
        &SWITCHES.map(|(key, ..)| key),
        &VALUES.map(|(key, _)| key),
        &OTHERS,
        &IMPLIED,
        &HOSTS,
        &cors::SETTINGS,
    ];
    settings.only(&known.concat())?;

    cors::convert(draft, settings)?;
    draft.limit_hosts(&settings.list("allowedhosts"));
    if settings.is_on("sslforcehost") {
        draft.limit_hosts(&settings.list("sslhost"));
    }

    convert_requests(draft, settings);
    convert_responses(draft, settings);
    Ok(())
}

fn convert_requests(draft: &mut Draft, settings: &Values) {
    for (name, value) in settings.section("customrequestheaders").iter().map(owned) {
        // A later middleware overwrites the header.
        draft.unset("request-header", |edit| edited_header(edit) == name);

        let is_implied = name == "X-Forwarded-Proto" && value == "https";
        if !is_implied && !CONNECTION_HEADERS.contains(&name.as_str()) {
            draft.set("request-header", edit(&name, &value));
        }
    }
}

fn convert_responses(draft: &mut Draft, settings: &Values) {
    // A response passes the middlewares in reverse, so the first one has the last word.
    for (name, value) in response_headers(settings) {
        let is_set = draft.values("response-header").any(|edit| edited_header(edit) == name);
        if is_set {
            draft.note(format!("several middlewares set {name}, and the first one counts"));
        } else {
            draft.set("response-header", edit(&name, &value));
        }
    }

    if let Some(seconds) = settings.get("stsseconds").filter(|seconds| *seconds != "0") {
        if draft.values("hsts").next().is_some() {
            draft.note("several middlewares set HSTS, and the first one counts");
            return;
        }
        draft.set("hsts", seconds);
        draft.set("hsts-subdomains", settings.is_on("stsincludesubdomains").to_string());
        draft.set("hsts-preload", settings.is_on("stspreload").to_string());
    }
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
    headers.retain(|name, _| !CONNECTION_HEADERS.contains(&name.as_str()));
    headers
}

/// Traefik sends a value of several lines as one.
fn owned((name, value): (&str, &str)) -> (String, String) {
    (title_case(name), value.replace('\n', " "))
}

fn edited_header(edit: &str) -> &str {
    let edit = edit.trim_start_matches('-');
    edit.split_once(':').map_or(edit, |(name, _)| name)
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
