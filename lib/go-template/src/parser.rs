//! Parses templates.

use std::str::Chars;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::Value;

use super::error::{Located, plain, quoting};
use super::functions;
use super::node::{Block, Node, Operand, Pipeline};

/// Evaluation recurses as deep as blocks and parentheses are nested.
const MAX_DEPTH: usize = 100;

/// `added` are the names of the functions that the caller adds.
pub fn parse(text: &str, added: &[&str]) -> Result<Vec<Node>, Located> {
    parse_with(text, added, ".|(){}\"`$,=:")
}

/// Like `parse`, but the name of a field may contain any punctuation except dots, braces and quotes, as the key of a label can.
pub fn parse_placeholders(text: &str) -> Result<Vec<Node>, Located> {
    parse_with(text, &[], ".{}\"`")
}

fn parse_with(text: &str, added: &[&str], field_ends: &'static str) -> Result<Vec<Node>, Located> {
    let mut parser =
        Parser { added, field_ends, length: text.len(), rest: text, action: 0, depth: 0, loops: 0 };
    let error = match parser.nodes() {
        Ok((nodes, End::OfText)) => return Ok(nodes),
        Ok((_, End::OfBlock)) => anyhow!("{{{{end}}}} belongs to no block"),
        Ok((_, End::AtElse)) => anyhow!("{{{{else}}}} belongs to no block"),
        Err(error) => error,
    };
    Err(Located { offset: parser.action, error })
}

/// The place where a sequence of nodes ends.
enum End {
    OfText,
    /// Behind `{{end}}`.
    OfBlock,
    /// Behind the word `else`, which may be followed by a condition.
    AtElse,
}

struct Parser<'t> {
    added: &'t [&'t str],
    /// The characters that end the name of a field, besides white space.
    field_ends: &'static str,
    /// The length of the whole text.
    length: usize,
    /// The text that is not parsed yet.
    rest: &'t str,
    /// The offset of the present action.
    action: usize,
    depth: usize,
    /// The number of `range` blocks around the present place.
    loops: usize,
}

impl<'t> Parser<'t> {
    fn nodes(&mut self) -> Result<(Vec<Node>, End)> {
        let mut nodes = Vec::new();
        let add_text = |nodes: &mut Vec<Node>, text: &str| {
            if !text.is_empty() {
                nodes.push(Node::Text(text.to_owned()));
            }
        };
        loop {
            let Some((text, action)) = self.rest.split_once("{{") else {
                add_text(&mut nodes, self.rest);
                self.rest = "";
                return Ok((nodes, End::OfText));
            };
            self.action = self.length - self.rest.len() + text.len();
            let trimmed = action.strip_prefix('-').filter(|action| action.starts_with(char::is_whitespace));
            add_text(&mut nodes, if trimmed.is_some() { text.trim_end() } else { text });
            self.rest = trimmed.unwrap_or(action).trim_start();
            if let Some(comment) = self.rest.strip_prefix("/*") {
                (_, self.rest) = comment.split_once("*/").context("a comment is not closed")?;
                self.close()?;
                continue;
            }
            match self.word() {
                "end" => {
                    self.skip("end");
                    self.close()?;
                    return Ok((nodes, End::OfBlock));
                }
                "else" => {
                    self.skip("else");
                    return Ok((nodes, End::AtElse));
                }
                word => nodes.push(self.node(word)?),
            }
        }
    }

    /// Parses the action that begins with `word`.
    fn node(&mut self, word: &str) -> Result<Node> {
        match word {
            "if" | "with" | "range" => {
                self.skip(word);
                self.block(word)
            }
            "break" | "continue" => {
                ensure!(self.loops > 0, plain(format!("{{{{{word}}}}} is in no {{{{range}}}}")));
                self.skip(word);
                self.close()?;
                Ok(if word == "break" { Node::Break } else { Node::Continue })
            }
            "define" | "template" | "block" => Err(plain(format!("{{{{{word}}}}} is not supported"))),
            _ => {
                let pipeline = self.pipeline(1)?;
                self.close()?;
                Ok(Node::Value(pipeline))
            }
        }
    }

    fn block(&mut self, keyword: &str) -> Result<Node> {
        self.enter()?;
        let is_loop = keyword == "range";
        let pipeline = self.pipeline(if is_loop { 2 } else { 1 })?;
        self.close()?;
        self.loops += usize::from(is_loop);
        let (body, end) = self.nodes()?;
        self.loops -= usize::from(is_loop);
        let otherwise = match end {
            End::OfBlock => Vec::new(),
            End::AtElse => self.otherwise()?,
            End::OfText => {
                self.action = pipeline.offset;
                return Err(plain(format!("{{{{{keyword}}}}} has no {{{{end}}}}")));
            }
        };
        self.depth -= 1;
        let block = Block { pipeline, body, otherwise };
        Ok(match keyword {
            "if" => Node::If(block),
            "with" => Node::With(block),
            _ => Node::Range(block),
        })
    }

    /// Parses what follows the word `else`. Another condition has the same `{{end}}`.
    fn otherwise(&mut self) -> Result<Vec<Node>> {
        self.rest = self.rest.trim_start();
        let word = self.word();
        if matches!(word, "if" | "with") {
            self.skip(word);
            return Ok(vec![self.block(word)?]);
        }
        self.close()?;
        match self.nodes()? {
            (nodes, End::OfBlock) => Ok(nodes),
            (_, End::AtElse) => bail!("a block has two {{{{else}}}}"),
            (_, End::OfText) => bail!("{{{{else}}}} has no {{{{end}}}}"),
        }
    }

    fn pipeline(&mut self, max_variables: usize) -> Result<Pipeline> {
        let (variables, declares) = self.assignment();
        ensure!(variables.len() <= max_variables, "${} gets no value here", variables.join(", $"));
        let mut commands = vec![self.command()?];
        while let Some(rest) = self.rest.strip_prefix('|') {
            self.rest = rest;
            commands.push(self.command()?);
        }
        Ok(Pipeline { offset: self.action, variables, declares, commands })
    }

    /// Parses `$name :=`, `$name =` or `$key, $value :=`, if the pipeline begins so.
    fn assignment(&mut self) -> (Vec<String>, bool) {
        let mut variables = Vec::new();
        let mut rest = self.rest.trim_start();
        while let Some(name) = rest.strip_prefix('$') {
            let word = word_of(name);
            variables.push(word.to_owned());
            rest = name[word.len()..].trim_start();
            match rest.strip_prefix(',') {
                Some(next) => rest = next.trim_start(),
                None => break,
            }
        }
        let declared = rest.strip_prefix(":=");
        match declared.or(rest.strip_prefix('=')) {
            Some(value) if !variables.is_empty() => {
                self.rest = value;
                (variables, declared.is_some())
            }
            _ => (Vec::new(), false),
        }
    }

    fn command(&mut self) -> Result<Vec<Operand>> {
        let mut operands = Vec::new();
        loop {
            self.rest = self.rest.trim_start();
            let is_complete = ["|", ")", "}}", "-}}"].iter().any(|end| self.rest.starts_with(end));
            if is_complete && !operands.is_empty() {
                return Ok(operands);
            }
            ensure!(!is_complete, "a value is missing before {:?}", self.start_of_rest());
            operands.push(self.operand()?);
        }
    }

    fn operand(&mut self) -> Result<Operand> {
        let first = self.rest.chars().next().context("\"{{\" is not closed")?;
        let behind = &self.rest[first.len_utf8()..];
        let operand = match first {
            '.' => Operand::Dot,
            '$' => {
                let name = word_of(behind);
                self.rest = &behind[name.len()..];
                Operand::Variable(name.to_owned())
            }
            '(' => {
                self.enter()?;
                self.rest = behind;
                let pipeline = self.pipeline(0)?;
                self.rest = self.rest.strip_prefix(')').context("a parenthesis is not closed")?;
                self.depth -= 1;
                Operand::Pipeline(pipeline)
            }
            '"' | '`' => Operand::Literal(self.string(first)?.into()),
            '-' | '+' | '0'..='9' => Operand::Literal(self.number()?),
            _ => self.named()?,
        };
        let names = self.fields();
        if names.is_empty() {
            if first == '.' {
                self.rest = behind;
            }
            return Ok(operand);
        }
        Ok(Operand::Field(Box::new(operand), names))
    }

    /// Parses `.Spec.Name`. The names may have characters that Go allows only in keys, such as those of labels.
    fn fields(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        while let Some(name) = self.rest.strip_prefix('.') {
            let is_end = |c: char| c.is_whitespace() || self.field_ends.contains(c);
            let length = name.find(is_end).unwrap_or(name.len());
            if length == 0 {
                break;
            }
            names.push(name[..length].to_owned());
            self.rest = &name[length..];
        }
        names
    }

    fn named(&mut self) -> Result<Operand> {
        let word = self.word();
        ensure!(!word.is_empty(), "{:?} is not expected here", self.start_of_rest());
        self.skip(word);
        match word {
            "true" | "false" => Ok(Operand::Literal((word == "true").into())),
            "nil" => Ok(Operand::Literal(Value::Null)),
            _ if functions::NAMES.contains(&word) || self.added.contains(&word) => {
                Ok(Operand::Function(word.to_owned()))
            }
            _ => Err(quoting(
                "there is no such function",
                format!("there is no function {word}: for a field, write .{word}"),
            )),
        }
    }

    fn string(&mut self, quote: char) -> Result<String> {
        let mut value = String::new();
        let mut chars = self.rest[1..].chars();
        while let Some(c) = chars.next() {
            match c {
                _ if c == quote => {
                    self.rest = chars.as_str();
                    return Ok(value);
                }
                '\\' if quote == '"' => value.push(escaped(&mut chars)?),
                _ => value.push(c),
            }
        }
        bail!("a string is not closed")
    }

    fn number(&mut self) -> Result<Value> {
        let is_end = |c: char| !c.is_ascii_alphanumeric() && !"+-._".contains(c);
        let text = &self.rest[..self.rest.find(is_end).unwrap_or(self.rest.len())];
        let number = integer(text).map(Value::from).or_else(|_| text.parse::<f64>().map(Value::from));
        self.skip(text);
        number.with_context(|| format!("{text} is not a number"))
    }

    /// Parses the end of an action. `-}}` removes the white space behind it.
    fn close(&mut self) -> Result<()> {
        self.rest = self.rest.trim_start();
        if let Some(text) = self.rest.strip_prefix("-}}") {
            self.rest = text.trim_start();
            return Ok(());
        }
        ensure!(!self.rest.is_empty(), "\"{{{{\" is not closed");
        let text = self.rest.strip_prefix("}}");
        self.rest = text.with_context(|| format!("{:?} is not expected here", self.start_of_rest()))?;
        Ok(())
    }

    fn enter(&mut self) -> Result<()> {
        self.depth += 1;
        ensure!(
            self.depth <= MAX_DEPTH,
            plain(format!("blocks and parentheses are nested more than {MAX_DEPTH} times"))
        );
        Ok(())
    }

    fn word(&self) -> &'t str {
        word_of(self.rest)
    }

    /// Skips `text`, with which the rest begins.
    fn skip(&mut self, text: &str) {
        self.rest = &self.rest[text.len()..];
    }

    fn start_of_rest(&self) -> String {
        self.rest.chars().take(10).collect()
    }
}

/// As in Go, `0x` begins a hexadecimal number, and another zero an octal one.
fn integer(text: &str) -> Result<i64, std::num::ParseIntError> {
    match (text.strip_prefix("0x"), text.starts_with('0')) {
        (Some(digits), _) => i64::from_str_radix(digits, 16),
        (None, is_octal) => i64::from_str_radix(text, if is_octal { 8 } else { 10 }),
    }
}

/// Reads what follows a backslash in a string. A character that has no meaning there stands for itself.
fn escaped(chars: &mut Chars<'_>) -> Result<char> {
    let rest = chars.clone();
    let (digits, radix) = match chars.next().context("a string is not closed")? {
        'a' => return Ok('\x07'),
        'b' => return Ok('\x08'),
        'f' => return Ok('\x0c'),
        'n' => return Ok('\n'),
        'r' => return Ok('\r'),
        't' => return Ok('\t'),
        'v' => return Ok('\x0b'),
        '0'..='7' => {
            *chars = rest;
            (3, 8)
        }
        'x' => (2, 16),
        'u' => (4, 16),
        'U' => (8, 16),
        other => return Ok(other),
    };
    let code = (0..digits).try_fold(0, |code, _| Some(code * radix + chars.next()?.to_digit(radix)?));
    // In Go, the two short forms stand for a byte, which is a character only in ASCII.
    let character = code.and_then(char::from_u32).filter(|c| digits > 3 || c.is_ascii());
    character.context("an escape in a string is no character")
}

/// The letters and digits with which `text` begins.
fn word_of(text: &str) -> &str {
    let length = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    &text[..length]
}
