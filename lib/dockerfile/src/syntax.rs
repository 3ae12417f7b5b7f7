//! Splits a Dockerfile into instructions, and reads their flags and variables.

use crate::Variables;

/// Drops the comments, and joins the lines that are continued.
pub fn instructions(text: &str) -> Vec<String> {
    let mut instructions = Vec::new();
    let mut current = String::new();

    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_end);
    for line in lines.filter(|line| !line.is_empty() && !line.trim_start().starts_with('#')) {
        current.push_str(line.strip_suffix('\\').unwrap_or(line));
        if !line.ends_with('\\') {
            instructions.push(std::mem::take(&mut current));
        }
    }
    instructions
}

/// The stage or image in `--from=x` or `--mount=type=bind,from=x`.
pub fn source(flag: &str) -> Option<String> {
    let fields = flag.strip_prefix("--mount=").or_else(|| flag.strip_prefix("--"))?;
    fields.split(',').find_map(|field| field.strip_prefix("from=")).map(|name| name.replace(['"', '\''], ""))
}

/// Replaces `$A`, `${A}` and `${A:-default}`, and drops quotes. Other forms stay, and are no valid name.
pub fn expand(word: &str, variables: &Variables) -> String {
    let word = word.replace(['"', '\''], "");
    let mut parts = word.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    for part in parts {
        let braced = part.strip_prefix('{').and_then(|part| part.split_once('}'));
        let (inner, rest) =
            braced.unwrap_or_else(|| part.split_at(part.find(|c| !is_name(c)).unwrap_or(part.len())));
        let (name, default) = inner.split_once(":-").unwrap_or((inner, ""));
        if !name.chars().all(is_name) {
            return word.clone();
        }
        expanded += variables.get(name).filter(|value| !value.is_empty()).map_or(default, String::as_str);
        expanded += rest;
    }
    expanded
}
