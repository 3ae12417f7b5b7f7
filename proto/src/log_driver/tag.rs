//! The option `tag`: a text with placeholders for the properties of a container.
//!
//! Docker takes Go's whole template language here. Anything but a placeholder is refused, so that no line is sent with
//! a tag that the user has not meant.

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
    pub(super) fn parse(mut text: &str) -> Option<Self> {
        let mut parts = Vec::new();
        while let Some((before, after)) = text.split_once("{{") {
            let (placeholder, after) = after.split_once("}}")?;
            parts.push(Part::Text(before.to_owned()));
            parts.push(Part::Placeholder(Placeholder::parse(placeholder.trim())?));
            text = after;
        }
        parts.push(Part::Text(text.to_owned()));
        Some(Self(parts))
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
    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            ".ID" => Self::Id,
            ".FullID" | ".ContainerID" => Self::FullId,
            ".Name" => Self::Name,
            ".ImageID" => Self::ImageId,
            ".ImageFullID" | ".ContainerImageID" => Self::ImageFullId,
            ".ImageName" | ".ContainerImageName" => Self::ImageName,
            ".Command" => Self::Command,
            ".Hostname" => Self::Hostname,
            ".DaemonName" => Self::DaemonName,
            _ => Self::Label(label(text)?.to_owned()),
        })
    }
}

/// The name in `.ContainerLabels.name` or `index .ContainerLabels "name"`.
fn label(text: &str) -> Option<&str> {
    if let Some(name) = text.strip_prefix(".ContainerLabels.") {
        return Some(name).filter(|name| name.chars().all(|c| c.is_alphanumeric() || c == '_'));
    }
    let quoted = text.strip_prefix("index")?.trim_start().strip_prefix(".ContainerLabels")?.trim_start();
    let quote = quoted.chars().next().filter(|c| matches!(c, '"' | '`'))?;
    quoted[1..].strip_suffix(quote).filter(|name| !name.contains([quote, '\\']))
}
