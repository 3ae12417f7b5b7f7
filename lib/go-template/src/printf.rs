//! `printf` in templates, with the verbs of Go for texts and numbers.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::text;
use super::text_limits::{MAX_SPACES, check_length};

pub fn printf(format: &str, values: &[&Value]) -> Result<String> {
    let mut printed = String::new();
    let mut values = values.iter();
    let mut rest = format;
    while let Some((before, verb)) = rest.split_once('%') {
        printed += before;
        let (placeholder, behind) = Placeholder::parse(verb)?;
        rest = behind;
        if placeholder.verb == '%' {
            printed.push('%');
            continue;
        }
        let value = values.next().with_context(|| format!("printf {format:?}: a value is missing"))?;
        printed += &placeholder.fill(value)?;
        check_length("printf", printed.len())?;
    }
    ensure!(values.next().is_none(), "printf {format:?}: there are more values than places for them");
    Ok(printed + rest)
}

/// A placeholder such as `%-20s`.
struct Placeholder<'t> {
    flags: &'t str,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

impl<'t> Placeholder<'t> {
    /// Parses the text behind `%`. Returns what follows the placeholder, too.
    fn parse(text: &'t str) -> Result<(Self, &'t str)> {
        let rest = text.trim_start_matches(['-', '+', ' ', '#', '0']);
        let flags = &text[..text.len() - rest.len()];
        let (width, rest) = number(rest)?;
        let (precision, rest) = match rest.strip_prefix('.') {
            Some(rest) => number(rest).map(|(precision, rest)| (Some(precision), rest))?,
            None => (None, rest),
        };
        let verb =
            rest.chars().next().context("printf: a % at the end; for the character itself, write %%")?;
        Ok((Self { flags, width, precision, verb }, &rest[verb.len_utf8()..]))
    }

    fn fill(&self, value: &Value) -> Result<String> {
        let zero = Value::from(0);
        // A number that is left out is 0.
        let number = if value.is_null() { &zero } else { value };
        let filled: Option<String> = match self.verb {
            's' | 'v' => {
                let length = self.precision.unwrap_or(usize::MAX);
                Some(text(value).chars().take(length).collect())
            }
            'q' => Some(Value::from(text(value)).to_string()),
            't' => value.as_bool().or(value.is_null().then_some(false)).map(|flag| flag.to_string()),
            'd' => Some(number.to_string()).filter(|_| number.is_i64() || number.is_u64()),
            'x' => hexadecimal(number),
            'X' => hexadecimal(number).map(|digits| digits.to_uppercase()),
            'f' => {
                let digits = self.precision.unwrap_or(6);
                number.as_f64().map(|number| format!("{number:.digits$}"))
            }
            verb => bail!("printf: %{verb} is not supported"),
        };
        let filled = filled.with_context(|| format!("printf: %{} does not fit {value}", self.verb))?;
        Ok(self.pad(filled, matches!(self.verb, 'd' | 'x' | 'X' | 'f') && number.is_number()))
    }

    fn pad(&self, text: String, is_number: bool) -> String {
        let has_sign = text.starts_with('-');
        let text = if is_number && self.flags.contains('+') && !has_sign { format!("+{text}") } else { text };
        let missing = self.width.saturating_sub(text.chars().count());
        if self.flags.contains('-') {
            return text + &" ".repeat(missing);
        }
        if self.flags.contains('0') {
            let digits = if is_number { text.trim_start_matches(['-', '+']) } else { &text };
            let sign = &text[..text.len() - digits.len()];
            return format!("{sign}{}{digits}", "0".repeat(missing));
        }
        " ".repeat(missing) + &text
    }
}

/// A text stands for its bytes.
fn hexadecimal(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(Vec::from_iter(text.bytes().map(|byte| format!("{byte:02x}"))).concat()),
        _ => value.as_u64().map(|number| format!("{number:x}")),
    }
}

/// Parses the number with which `text` begins; 0 if there is none.
fn number(text: &str) -> Result<(usize, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = &text[..text.len() - rest.len()];
    if digits.is_empty() {
        return Ok((0, rest));
    }
    let number = digits.parse::<u64>().ok().filter(|number| *number <= MAX_SPACES);
    let number = number.with_context(|| format!("printf: {digits} is more than {MAX_SPACES}"))?;
    Ok((usize::try_from(number)?, rest))
}
