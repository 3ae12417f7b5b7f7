//! Templates whose actions only name a field or a string, such as `web-{{.Task.Slot}}`.
//!
//! Such a template can be checked completely before its values are known, so the settings of containers use this subset.

use serde_json::Value;

use super::node::{Node, Operand, Pipeline};
use super::parser;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    /// Text outside of actions, or a string in an action: `{{"{{"}}` writes two braces.
    Text(String),
    /// The path of a field. `{{.Labels.a.b}}` and `{{index .Labels "a.b"}}` both have the path `.Labels.a.b`.
    Field(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlaceholderError {
    /// `{{` has no `}}`.
    Unclosed,
    /// This action is neither a field nor a string. The text around it is left out, because it may be secret.
    Unsupported(String),
}

/// Splits `text` into text and fields.
pub fn placeholders(text: &str) -> Result<Vec<Piece>, PlaceholderError> {
    let error_at =
        |offset: usize| match text[offset..].strip_prefix("{{").and_then(|rest| rest.split_once("}}")) {
            Some((action, _)) => PlaceholderError::Unsupported(action.into()),
            None => PlaceholderError::Unclosed,
        };
    let nodes = parser::parse_placeholders(text).map_err(|error| error_at(error.offset))?;
    let piece = |node| match node {
        Node::Text(text) => Ok(Piece::Text(text)),
        Node::Value(pipeline) => piece(&pipeline).ok_or_else(|| error_at(pipeline.offset)),
        Node::If(block) | Node::With(block) | Node::Range(block) => Err(error_at(block.pipeline.offset)),
        Node::Break | Node::Continue => unreachable!("the parser allows these only within a block"),
    };
    nodes.into_iter().map(piece).collect()
}

fn piece(pipeline: &Pipeline) -> Option<Piece> {
    let ([], [command]) = (&pipeline.variables[..], &pipeline.commands[..]) else { return None };
    match &command[..] {
        [Operand::Literal(Value::String(text))] => Some(Piece::Text(text.clone())),
        [field] => path(field).map(Piece::Field),
        [Operand::Function(name), map, Operand::Literal(Value::String(key))] if name == "index" => {
            Some(Piece::Field(format!("{}.{key}", path(map)?)))
        }
        _ => None,
    }
}

fn path(operand: &Operand) -> Option<String> {
    match operand {
        Operand::Field(base, names) if matches!(**base, Operand::Dot) => {
            Some(format!(".{}", names.join(".")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_be_written_as_a_field_or_as_a_string() {
        for key in ["tier", "com.example.a-b", "a/b:c=d"] {
            let expected = Ok(vec![Piece::Text("a".into()), Piece::Field(format!(".Labels.{key}"))]);
            assert_eq!(placeholders(&format!("a{{{{ .Labels.{key} }}}}")), expected);
            assert_eq!(placeholders(&format!("a{{{{index .Labels {key:?}}}}}")), expected);
        }
    }

    #[test]
    fn other_actions_are_refused_without_the_text_around_them() {
        for action in ["if .A", "upper .A", ".A | upper", "$a := .A", "7", "Name", "", "end"] {
            let error = placeholders(&format!("secret {{{{.A}}}} {{{{{action}}}}} secret"));
            assert_eq!(error, Err(PlaceholderError::Unsupported(action.into())));
        }
        assert_eq!(placeholders("{{.A}} {{.B secret"), Err(PlaceholderError::Unclosed));
    }
}
