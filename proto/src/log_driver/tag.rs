//! The option `tag`: a text with placeholders for the properties of a container.
//!
//! Docker takes Go's whole template language here. Anything but a placeholder is refused, so that no line is sent with
//! a tag that the user has not meant.

use go_template::Piece;

pub(super) const EXPECTED: &str = "a text with the placeholders {{.ID}}, {{.FullID}}, {{.Name}}, {{.ImageID}}, \
    {{.ImageFullID}}, {{.ImageName}}, {{.Command}}, {{.Hostname}}, {{.DaemonName}} or \
    {{index .ContainerLabels \"name\"}}";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Placeholder(Placeholder),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placeholder {
    Id,
    FullId,
    Name,
    ImageId,
    ImageFullId,
    ImageName,
    Command,
    Hostname,
    DaemonName,
    Label(String),
}

impl Default for Tag {
    fn default() -> Self {
        Self(vec![Part::Placeholder(Placeholder::Id)])
    }
}

impl Tag {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let part = |piece| match piece {
            Piece::Text(text) => Some(Part::Text(text)),
            Piece::Field { path, .. } => Placeholder::at(&path).map(Part::Placeholder),
        };
        go_template::placeholders(text).ok()?.into_iter().map(part).collect::<Option<_>>().map(Self)
    }

    pub fn expand<'a>(&self, value: impl Fn(&Placeholder) -> &'a str) -> String {
        let mut expanded = String::new();
        for part in &self.0 {
            expanded.push_str(match part {
                Part::Text(text) => text,
                Part::Placeholder(placeholder) => value(placeholder),
            });
        }
        expanded
    }
}

impl Placeholder {
    fn at(path: &str) -> Option<Self> {
        Some(match path {
            ".ID" => Self::Id,
            ".FullID" | ".ContainerID" => Self::FullId,
            ".Name" => Self::Name,
            ".ImageID" => Self::ImageId,
            ".ImageFullID" | ".ContainerImageID" => Self::ImageFullId,
            ".ImageName" | ".ContainerImageName" => Self::ImageName,
            ".Command" => Self::Command,
            ".Hostname" => Self::Hostname,
            ".DaemonName" => Self::DaemonName,
            _ => Self::Label(path.strip_prefix(".ContainerLabels.")?.to_owned()),
        })
    }
}
