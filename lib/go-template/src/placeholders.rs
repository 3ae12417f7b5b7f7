//! Templates whose actions only name a field or a string, such as `web-{{.Task.Slot}}`.
//!
//! Such a template can be checked completely before its values are known, so the settings of containers use this subset.

use serde_json::Value;

use super::node::{Node, Operand, Pipeline};
use super::parser;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece<'t> {
    /// Text outside of actions, or a string in an action: `{{"{{"}}` writes two braces.
    Text(String),
    Field {
        /// `{{.Labels.a.b}}` and `{{index .Labels "a.b"}}` both have the path `.Labels.a.b`.
        path: String,
        /// The original text between the braces, which errors quote.
        action: &'t str,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlaceholderError {
    /// `{{` has no `}}`.
    Unclosed,
    /// This action is neither a field nor a string. The text around it is left out, because it may be secret.
    Unsupported(String),
}

/// Splits `text` into text and fields.
pub fn placeholders(text: &str) -> Result<Vec<Piece<'_>>, PlaceholderError> {
    let action_at = |offset: usize| Some(text[offset..].strip_prefix("{{")?.split_once("}}")?.0);
    let error_at = |offset| {
        action_at(offset)
            .map_or(PlaceholderError::Unclosed, |action| PlaceholderError::Unsupported(action.into()))
    };
    let nodes = parser::parse_placeholders(text).map_err(|error| error_at(error.offset))?;
    let piece = |node| match node {
        Node::Text(text) => Ok(Piece::Text(text)),
        Node::Value(pipeline) => action_at(pipeline.offset)
            .and_then(|action| piece(&pipeline, action))
            .ok_or_else(|| error_at(pipeline.offset)),
        Node::If(block) | Node::With(block) | Node::Range(block) => Err(error_at(block.pipeline.offset)),
        Node::Break | Node::Continue => unreachable!("the parser allows these only within a block"),
    };
    nodes.into_iter().map(piece).collect()
}

fn piece<'t>(pipeline: &Pipeline, action: &'t str) -> Option<Piece<'t>> {
    let ([], [command]) = (&pipeline.variables[..], &pipeline.commands[..]) else { return None };
    let path = match &command[..] {
        [Operand::Literal(Value::String(text))] => return Some(Piece::Text(text.clone())),
        [field] => path(field)?,
        [Operand::Function(name), map, Operand::Literal(Value::String(key))] if name == "index" => {
            format!("{}.{key}", path(map)?)
        }
        _ => return None,
    };
    Some(Piece::Field { path, action })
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
            for action in [&format!(" .Labels.{key} "), &format!("index .Labels {key:?}")] {
                let field = Piece::Field { path: format!(".Labels.{key}"), action };
                assert_eq!(
                    placeholders(&format!("a{{{{{action}}}}}")),
                    Ok(vec![Piece::Text("a".into()), field])
                );
            }
        }
    }

    #[test]
    fn other_actions_are_refused_without_the_text_around_them() {
        for action in ["if .A", "upper .A", ".A | upper", "$a := .A", "7", "Name", "", "end"] {
            let text = format!("secret {{{{.A}}}} {{{{{action}}}}} secret");
            assert_eq!(placeholders(&text), Err(PlaceholderError::Unsupported(action.into())));
        }
        assert_eq!(placeholders("{{.A}} {{.B secret"), Err(PlaceholderError::Unclosed));
    }
}
