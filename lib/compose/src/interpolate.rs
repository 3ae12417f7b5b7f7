//! Replaces `$NAME` and all forms of `${NAME…}` with the values of variables. Keys are left as they are.
//!
//! Values may be secrets, so no message repeats them.

use std::collections::BTreeMap;

use crate::diagnostic::{Place, Result};
use crate::node::{Node, Value};
use crate::reader::{MAX_DEPTH, Reader};

pub(crate) type Variables = BTreeMap<String, String>;

const ESCAPE_HINT: &str = "write $$ for a literal $";

pub(crate) fn tree(reader: &mut Reader<'_>, node: &mut Node, variables: &Variables) -> Result<()> {
    match &mut node.value {
        Value::Text(template) | Value::Plain(template) if template.contains('$') => {
            node.had_variable = has_variable(template);
            node.value = Value::Text(text(reader, template, &[variables], &node.place)?);
            Ok(())
        }
        Value::List(items) => items.iter_mut().try_for_each(|item| tree(reader, item, variables)),
        Value::Map(map) => map.values_mut().try_for_each(|value| tree(reader, value, variables)),
        _ => Ok(()),
    }
}

fn has_variable(template: &str) -> bool {
    let mut after_signs = template.split("$$").flat_map(|part| part.split('$').skip(1));
    after_signs.any(|rest| rest.starts_with('{') || !split_name(rest).0.is_empty())
}

/// A variable comes from the first of `layers` that has it.
pub(crate) fn text(
    reader: &mut Reader<'_>,
    template: &str,
    layers: &[&Variables],
    place: &Place,
) -> Result<String> {
    let mut expansion = Expansion { reader, layers, place, result: String::new() };
    expansion.template(template, 0)?;
    Ok(expansion.result)
}

pub(crate) fn lookup<'a>(layers: &[&'a Variables], name: &str) -> Option<&'a str> {
    layers.iter().find_map(|variables| variables.get(name)).map(String::as_str)
}

struct Expansion<'a, 'r> {
    reader: &'a mut Reader<'r>,
    layers: &'a [&'a Variables],
    place: &'a Place,
    result: String,
}

impl Expansion<'_, '_> {
    fn template(&mut self, mut rest: &str, depth: usize) -> Result<()> {
        if depth > MAX_DEPTH {
            return Err(self.place.says(format!("${{…}} is nested more than {MAX_DEPTH} levels deep")));
        }
        while let Some((before, after)) = rest.split_once('$') {
            self.result.push_str(before);
            let (name, after_name) = split_name(after);
            rest = if let Some(braced) = after.strip_prefix('{') {
                let unclosed = || self.place.says(format!("${{ is not closed; {ESCAPE_HINT}"));
                let end = closing_brace(braced).ok_or_else(unclosed)?;
                self.braced(&braced[..end], depth)?;
                &braced[end + 1..]
            } else if name.is_empty() {
                self.result.push('$');
                after.strip_prefix('$').unwrap_or(after)
            } else {
                self.variable(name)?;
                after_name
            };
        }
        self.result.push_str(rest);
        Ok(())
    }

    fn braced(&mut self, expression: &str, depth: usize) -> Result<()> {
        let (name, modifier) = split_name(expression);
        if name.is_empty() {
            return Err(self.place.says(format!("expected the name of a variable after ${{; {ESCAPE_HINT}")));
        }
        let value = lookup(self.layers, name);
        // With a colon, an empty variable counts as unset.
        let (is_set, operation) = match modifier.strip_prefix(':') {
            Some(operation) => (value.is_some_and(|value| !value.is_empty()), operation),
            None => (value.is_some(), modifier),
        };
        match operation.split_at_checked(1) {
            _ if modifier.is_empty() => self.variable(name),
            Some(("-" | "?", _)) if is_set => self.variable(name),
            Some(("+", _)) if !is_set => Ok(()),
            Some(("-" | "+", replacement)) => self.template(replacement, depth + 1),
            Some(("?", reason)) => {
                let separator = if reason.is_empty() { "" } else { ": " };
                Err(self.place.says(format!("the variable {name} needs a value{separator}{reason}")))
            }
            _ => Err(self
                .place
                .says(format!("expected }}, :-, -, :+, +, :? or ? after ${{{name}; {ESCAPE_HINT}"))),
        }
    }

    fn variable(&mut self, name: &str) -> Result<()> {
        match lookup(self.layers, name) {
            Some(value) => {
                self.reader.charge(value.len(), self.place)?;
                self.result.push_str(value);
            }
            None => {
                self.reader.warn(self.place, format_args!("the variable {name} is not set, so it is empty"));
            }
        }
        Ok(())
    }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

/// Finds the brace that matches the one before `text`, or else the last one.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    let matching = text.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    });
    matching.or_else(|| text.rfind('}'))
}
