//! Parses files of variables: `.env`, `env_file` and `label_file`.
//!
//! A name without a value takes its value from the variables around the file. Values may be secrets, so no message repeats
//! a line.

use std::collections::BTreeSet;

use sops::{Encrypted, Format};

use crate::diagnostic::{Place, Result};
use crate::interpolate::{self, Variables, lookup};
use crate::node::NODE_BYTES;
use crate::reader::{File, Reader};
use crate::secrets;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Dotenv,
    Raw,
}

/// Adds the variables of a file to `variables`. Its values can refer to `outer`, and then to `variables`.
pub(crate) fn read(
    reader: &mut Reader<'_>,
    file: &File,
    syntax: Syntax,
    outer: &[&Variables],
    variables: &mut Variables,
) -> Result<()> {
    let parse = if syntax == Syntax::Raw { parse_raw } else { parse };
    let Some(encrypted) = Encrypted::recognize("".as_ref(), file.text.as_bytes()) else {
        return parse(reader, file, outer, variables);
    };
    if !matches!(encrypted.format, Format::Dotenv | Format::Binary) {
        let format = encrypted.format.name();
        return Err(file
            .place
            .says(format!("SOPS has encrypted it as {format}: a file of variables must be dotenv")));
    }

    let cleartext = reader.decrypt(&encrypted, &file.place)?;
    let mut found = variables.clone();
    reader.is_in_cleartext = true;
    let parsed = parse(reader, &cleartext, outer, &mut found);
    reader.is_in_cleartext = false;
    parsed.map_err(|_| {
        file.place.says("its cleartext is not a valid file of variables: check it with \"sops edit\"")
    })?;

    // A plain value may refer to an encrypted one.
    let plain = encrypted.plain_variables().filter(|(_, value)| !value.contains('$'));
    let plain = BTreeSet::from_iter(plain.map(|(name, _)| name));

    for (name, mut value) in found {
        let is_new = variables.get(&name) != Some(&value);
        // Compose's own variables choose files and profiles, so they are needed here.
        if is_new && !value.is_empty() && !plain.contains(name.as_str()) && !name.starts_with("COMPOSE_") {
            let revealed = secrets::reveal(reader, &value, &file.place)?;
            value = reader.hidden.add(&name, revealed);
        }
        variables.insert(name, value);
    }
    Ok(())
}

fn parse(
    reader: &mut Reader<'_>,
    file: &File,
    outer: &[&Variables],
    variables: &mut Variables,
) -> Result<()> {
    let (mut rest, mut line, mut counted) = (file.text.as_str(), 1, 0);
    loop {
        rest = skip_comments(rest);
        if rest.is_empty() {
            return Ok(());
        }
        let start = file.text.len() - rest.len();
        line += file.text[counted..start].matches('\n').count();
        counted = start;

        let place = file.place.line(line);
        let name = take_name(&mut rest, &place)?;
        let (place, layers) = (place.key(name, line), [outer, &[&*variables]].concat());
        let value = match rest.strip_prefix(['=', ':']) {
            Some(value) => {
                rest = value.trim_start_matches([' ', '\t']);
                Some(interpolate::text(reader, &take_template(&mut rest, &place)?, &layers, &place)?)
            }
            None => lookup(&layers, name).map(String::from),
        };
        reader.charge(NODE_BYTES + value.as_ref().map_or(0, String::len), &place)?;
        variables.extend(value.map(|value| (name.into(), value)));
    }
}

/// Like [`parse`] for `format: raw`, in which a value is the rest of its line, with all quotes and dollar signs.
fn parse_raw(
    reader: &mut Reader<'_>,
    file: &File,
    outer: &[&Variables],
    variables: &mut Variables,
) -> Result<()> {
    let lines = file.text.lines().map(|line| line.trim_start_matches(is_blank)).zip(1..);
    for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
        let place = file.place.line(number);
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (line, lookup(outer, line)),
        };
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(place.says("expected NAME=value, with no space in the name"));
        }
        reader.charge(NODE_BYTES + value.map_or(0, str::len), &place)?;
        variables.extend(value.map(|value| (name.into(), value.into())));
    }
    Ok(())
}

/// A file that was put together from others may have byte order marks in the middle.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

fn skip_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches(is_blank);
        if !text.starts_with('#') {
            return text;
        }
        text = text.split_once('\n').map_or("", |(_, rest)| rest);
    }
}

/// Leaves `rest` at the `=`, the `:` or the end of the line.
fn take_name<'a>(rest: &mut &'a str, place: &Place) -> Result<&'a str> {
    let (name, after) = rest.split_at(rest.find(['=', ':', '\n']).unwrap_or(rest.len()));
    *rest = after;
    let exported = name.trim_end().strip_prefix("export").filter(|name| name.starts_with([' ', '\t']));
    let name = exported.unwrap_or(name).trim();
    match name.chars().find(|c| !c.is_alphanumeric() && !"_.-[]".contains(*c)) {
        Some(c) => Err(place.says(format!("expected NAME=value, but a name cannot contain {c:?}"))),
        None if name.is_empty() => Err(place.says("expected NAME=value, but the name is missing")),
        None => Ok(name),
    }
}

/// Takes a value from `rest`, and returns it with each literal `$` doubled.
fn take_template(rest: &mut &str, place: &Place) -> Result<String> {
    let Some(quote) = rest.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        *rest = after;
        return Ok(line.split_once(" #").map_or(line, |(value, _)| value).trim_end().into());
    };
    let (mut chars, mut value) = (rest[1..].chars(), String::new());
    while let Some(c) = chars.next() {
        match c {
            _ if c == quote => {
                *rest = chars.as_str();
                return Ok(if quote == '\'' { value.replace('$', "$$") } else { value });
            }
            '\\' => match chars.next() {
                Some(c) if c == quote => value.push(c),
                Some('$') if quote == '"' => value.push_str("$$"),
                Some(c) => match unescape(c).filter(|_| quote == '"') {
                    Some(c) => value.push(c),
                    None => value.extend(['\\', c]),
                },
                None => break,
            },
            _ => value.push(c),
        }
    }
    Err(place.says(format!("the quote {quote} is not closed")))
}

fn unescape(c: char) -> Option<char> {
    "abfnrtv\\"
        .chars()
        .zip("\x07\x08\x0c\n\r\t\x0b\\".chars())
        .find(|(letter, _)| *letter == c)
        .map(|(_, c)| c)
}
