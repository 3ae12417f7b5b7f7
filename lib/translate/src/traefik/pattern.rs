//! Recognizes the regular expressions that only spell a text or a wildcard.

/// Returns the text of an expression without operators. People write `.` where they mean `\.`.
pub(super) fn literal(regex: &str) -> Option<String> {
    let text = regex.replace(r"\.", ".").replace(r"\/", "/").replace(r"\-", "-");
    let is_literal = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_/:".contains(&byte));
    (is_literal && !text.is_empty()).then_some(text)
}

/// Returns the only text that matches.
pub(super) fn anchored_literal(regex: &str) -> Option<String> {
    literal(regex.strip_prefix('^')?.strip_suffix('$')?)
}

/// Reads the argument of `HostRegexp` as a host name or as `*.DOMAIN`.
pub(super) fn host(regex: &str) -> Option<String> {
    let regex = regex.trim_start_matches("(?i)");
    let wildcard = || Some(format!("*.{}", literal(wildcard_domain(regex)?)?));
    anchored_literal(regex).or_else(wildcard).map(|host| host.to_lowercase())
}

fn wildcard_domain(regex: &str) -> Option<&str> {
    // Traefik 2 writes `{name:expression}.example.com`.
    if let Some(rest) = regex.strip_prefix('{') {
        let (variable, domain) = rest.split_once("}.")?;
        return variable.split_once(':').is_none_or(|(_, label)| is_any_label(label)).then_some(domain);
    }

    let regex = regex.trim_start_matches('^').trim_end_matches('$');
    let (label, domain) = regex.split_once(r"\.")?;
    is_any_label(label).then_some(domain)
}

fn is_any_label(regex: &str) -> bool {
    let regex = regex.strip_prefix('(').and_then(|inner| inner.strip_suffix(')')).unwrap_or(regex);
    let Some(repeated) = regex.strip_suffix(['+', '*']) else { return false };

    let class = repeated.strip_prefix('[').and_then(|inner| inner.strip_suffix(']'));
    [".", r"\w"].contains(&repeated) || class.is_some_and(|class| class == "^." || is_letters(class))
}

fn is_letters(class: &str) -> bool {
    class.contains("a-z") && !class.contains(['[', '^'])
}
