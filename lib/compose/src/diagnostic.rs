//! Errors and warnings, which name the file, the line and the key.

use std::fmt::{self, Display};
use std::rc::Rc;

pub(crate) type Result<T, E = Diagnostic> = std::result::Result<T, E>;

/// An error or a warning, such as `compose.yaml:7: services.web.ports[0]: "http" is not a port`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("{0}")]
pub struct Diagnostic(pub(crate) String);

/// The file, line and key of a value. A value keeps its place when an alias or `extends` copies it.
#[derive(Clone, Debug)]
pub(crate) struct Place(Rc<Step>);

#[derive(Debug)]
enum Step {
    File(String),
    Line { file: Place, line: usize },
    Key { parent: Place, key: String, line: usize },
    Item { parent: Place, index: usize, line: usize },
}

impl Place {
    pub fn file(name: impl Display) -> Self {
        Self(Rc::new(Step::File(name.to_string())))
    }

    /// A line of the same file, without a key.
    pub fn line(&self, line: usize) -> Self {
        Self(Rc::new(Step::Line { file: self.root().clone(), line }))
    }

    pub fn key(&self, key: &str, line: usize) -> Self {
        Self(Rc::new(Step::Key { parent: self.clone(), key: key.into(), line }))
    }

    pub fn item(&self, index: usize, line: usize) -> Self {
        Self(Rc::new(Step::Item { parent: self.clone(), index, line }))
    }

    pub fn says(&self, message: impl Display) -> Diagnostic {
        Diagnostic(format!("{self}: {}", proto::printable::abridged(&message.to_string())))
    }

    fn root(&self) -> &Self {
        match &*self.0 {
            Step::File(_) => self,
            Step::Line { file: parent, .. } | Step::Key { parent, .. } | Step::Item { parent, .. } => {
                parent.root()
            }
        }
    }

    fn path(&self) -> String {
        match &*self.0 {
            Step::File(_) | Step::Line { .. } => String::new(),
            Step::Item { parent, index, .. } => format!("{}[{index}]", parent.path()),
            Step::Key { parent, key, .. } => match parent.path() {
                top if top.is_empty() => key.clone(),
                path => format!("{path}.{key}"),
            },
        }
    }
}

impl Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Step::File(name) => f.write_str(name),
            Step::Line { file, line } => write!(f, "{file}:{line}"),
            Step::Key { line, .. } | Step::Item { line, .. } => {
                write!(f, "{}:{line}: {}", self.root(), proto::printable::abridged(&self.path()))
            }
        }
    }
}

/// Returns `; did you mean "image"?`, or nothing if no known word is similar.
pub fn suggestion<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let word = word.to_lowercase();
    let tolerance = (word.len() / 3).clamp(1, 4);
    let candidates = known.into_iter().filter(|known| known.len().max(word.len()) <= 64);
    let nearest = candidates.map(|known| (strsim::osa_distance(&word, &known.to_lowercase()), known)).min();
    match nearest {
        Some((distance, known)) if distance <= tolerance => format!("; did you mean {known:?}?"),
        _ => String::new(),
    }
}
