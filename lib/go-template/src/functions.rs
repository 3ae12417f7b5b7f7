//! The functions that templates can call: those of Go, and those that Docker adds.

use std::cmp::Ordering;

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::escapes;
use super::printf::printf;
use super::text;
use super::text_limits::{MAX_SPACES, check_length};

/// The names of all functions. `and` and `or` are part of the evaluation, since they do not evaluate all arguments.
pub const NAMES: [&str; 26] = [
    "and", "eq", "ge", "gt", "html", "index", "join", "js", "json", "le", "len", "lower", "lt", "ne", "not",
    "or", "pad", "print", "printf", "println", "slice", "split", "title", "truncate", "upper", "urlquery",
];

static NULL: Value = Value::Null;

pub fn call(name: &str, arguments: &[&Value]) -> Result<Value> {
    let result: Value = match (name, arguments) {
        ("not", [value]) => (!is_true(value)).into(),
        ("eq", [first, second, others @ ..]) => {
            let mut is_any_equal = is_equal(first, second)?;
            for other in others {
                is_any_equal |= is_equal(first, other)?;
            }
            is_any_equal.into()
        }
        ("ne", [a, b]) => (!is_equal(a, b)?).into(),
        ("lt", [a, b]) => compare(a, b)?.is_lt().into(),
        ("le", [a, b]) => compare(a, b)?.is_le().into(),
        ("gt", [a, b]) => compare(a, b)?.is_gt().into(),
        ("ge", [a, b]) => compare(a, b)?.is_ge().into(),
        ("len", [value]) => length(value)?.into(),
        ("index", [value, keys @ ..]) => {
            keys.iter().try_fold(*value, |value, key| index(value, key))?.clone()
        }
        ("slice", [value, bounds @ ..]) if bounds.len() <= 2 => slice(value, bounds)?,
        // Objects may be large, and no template can make them grow.
        ("json", [value]) if value.is_object() || value[0].is_object() => {
            return Ok(value.to_string().into());
        }
        ("json", [value]) => value.to_string().into(),
        ("print", values) => print(values).into(),
        ("println", values) => (texts(values).join(" ") + "\n").into(),
        ("printf", [format, values @ ..]) => printf(&text(format), values)?.into(),
        ("html", values) => escapes::html(&print(values)).into(),
        ("js", values) => escapes::javascript(&print(values)).into(),
        ("urlquery", values) => escapes::url_query(&print(values)).into(),
        ("join", [list, separator]) => join(list, &text(separator))?.into(),
        ("split", [value, separator]) => split(&text(value), &text(separator)),
        ("lower", [value]) => text(value).to_lowercase().into(),
        ("upper", [value]) => text(value).to_uppercase().into(),
        ("title", [value]) => title(&text(value)).into(),
        ("pad", [value, before, after]) => (spaces(before)? + &text(value) + &spaces(after)?).into(),
        ("truncate", [value, length]) => {
            let length = length.as_u64().context("truncate: the length must be a number")?;
            text(value).chars().take(usize::try_from(length).unwrap_or(usize::MAX)).collect::<String>().into()
        }
        (name, arguments) => {
            let plural = if arguments.len() == 1 { "" } else { "s" };
            bail!("{name} does not take {} argument{plural}", arguments.len())
        }
    };
    check_length(name, result.as_str().map_or(0, str::len))?;
    Ok(result)
}

/// A value that is empty, 0 or false counts as false.
pub fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

/// A field that is left out equals whatever is empty.
fn is_equal(a: &Value, b: &Value) -> Result<bool> {
    match (a, b) {
        (Value::Null, other) | (other, Value::Null) => Ok(!is_true(other)),
        (Value::Number(one), Value::Number(other)) => Ok(one == other || one.as_f64() == other.as_f64()),
        _ if std::mem::discriminant(a) == std::mem::discriminant(b) => Ok(a == b),
        _ => bail!("{a} and {b} cannot be compared: text has quotes, numbers have none"),
    }
}

/// A field that is left out is 0 beside a number, and empty beside a text.
fn compare(a: &Value, b: &Value) -> Result<Ordering> {
    let number = |value: &Value| if value.is_null() { Some(0.0) } else { value.as_f64() };
    let numbers = number(a).zip(number(b)).and_then(|(a, b)| a.partial_cmp(&b));
    let is_text = |value: &Value| value.is_null() || value.is_string();
    let texts = (is_text(a) && is_text(b)).then(|| text(a).cmp(&text(b)));
    let order = numbers.or(texts);
    order.with_context(|| format!("{a} and {b} cannot be compared: expected two numbers or two texts"))
}

fn length(value: &Value) -> Result<usize> {
    match value {
        Value::Null => Ok(0),
        Value::String(text) => Ok(text.len()),
        Value::Array(items) => Ok(items.len()),
        Value::Object(fields) => Ok(fields.len()),
        Value::Bool(_) | Value::Number(_) => bail!("len: {value} has no length"),
    }
}

fn index<'a>(value: &'a Value, key: &Value) -> Result<&'a Value> {
    match value {
        Value::Null => Ok(&NULL),
        Value::Object(fields) => Ok(fields.get(&text(key)).unwrap_or(&NULL)),
        Value::Array(items) => {
            let position = key.as_u64().and_then(|position| usize::try_from(position).ok());
            let item = position.and_then(|position| items.get(position));
            item.with_context(|| {
                format!("index {key}: the list has {} elements, counted from 0", items.len())
            })
        }
        other => bail!("index: {other} is neither a list nor an object"),
    }
}

fn slice(value: &Value, bounds: &[&Value]) -> Result<Value> {
    let bound = |i: usize, default: usize| match bounds.get(i) {
        Some(bound) => usize::try_from(bound.as_u64()?).ok(),
        None => Some(default),
    };
    let part = bound(0, 0).zip(bound(1, length(value)?)).and_then(|(from, to)| match value {
        Value::String(text) => text.get(from..to).map(Value::from),
        Value::Array(items) => items.get(from..to).map(Value::from),
        _ => None,
    });
    part.with_context(|| format!("slice: {value} has no such part"))
}

/// As in Go, there is a space between two values if neither is text.
fn print(values: &[&Value]) -> String {
    let mut printed = String::new();
    for (i, value) in values.iter().enumerate() {
        if i > 0 && !value.is_string() && !values[i - 1].is_string() {
            printed.push(' ');
        }
        printed += &text(value);
    }
    printed
}

pub fn texts(values: &[&Value]) -> Vec<String> {
    values.iter().map(|value| text(value)).collect()
}

fn join(list: &Value, separator: &str) -> Result<String> {
    match list {
        Value::Null => Ok(String::new()),
        Value::Array(items) => {
            // The separators alone could take all memory.
            check_length("join", items.len().saturating_sub(1).saturating_mul(separator.len()))?;
            Ok(items.iter().map(text).collect::<Vec<_>>().join(separator))
        }
        other => bail!("join: {other} is not a list"),
    }
}

fn split(value: &str, separator: &str) -> Value {
    if separator.is_empty() {
        return value.chars().map(String::from).collect();
    }
    value.split(separator).collect()
}

/// Writes the first letter of each word in upper case.
fn title(text: &str) -> String {
    let mut is_start = true;
    let mut titled = String::with_capacity(text.len());
    for c in text.chars() {
        if is_start {
            titled.extend(c.to_uppercase());
        } else {
            titled.push(c);
        }
        is_start = c.is_whitespace();
    }
    titled
}

fn spaces(count: &Value) -> Result<String> {
    let count = count.as_u64().filter(|count| *count <= MAX_SPACES);
    let count = count.with_context(|| format!("pad: expected numbers of spaces up to {MAX_SPACES}"))?;
    Ok(" ".repeat(usize::try_from(count).unwrap_or_default()))
}
