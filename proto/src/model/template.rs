//! Placeholders in a service's settings, such as `{{.Task.Slot}}`, filled in per task.
//!
//! Docker allows Go's whole template language here. swarmd allows only [fields and strings](go_template::placeholders), so that
//! the managers can check a template before it has values, and no container starts with an unexpanded one.
//!
//! Nodes expand all settings of a container ([`Context::expand_container`]). Managers check a service with the values
//! that are known before it has tasks ([`Example`]), and expand the host names of tasks.

use go_template::{Piece, PlaceholderError};

use super::{Annotations, ContainerSpec, NodeDescription, NodeId, Task, VolumeOptions};

/// The most that placeholders may add to the settings of a container. A long label may be repeated in each of them.
const MAX_GROWTH_BYTES: usize = 1 << 20;
/// The length of the id of a service, a node or a task.
const ID_LENGTH: usize = 25;

/// All but the labels of the service.
const FIELDS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.Architecture",
    ".Node.Platform.OS",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
];

/// The texts around placeholders are left out: those of environment variables may be secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{field}: {}", self.remedy())]
    Unknown { field: String, placeholder: String },
    #[error("{field}: {}", self.remedy())]
    Open { field: String },
    #[error("{field}: {}", self.remedy())]
    TooLong { field: String },
}

impl Error {
    pub fn field(&self) -> &str {
        match self {
            Self::Unknown { field, .. } | Self::Open { field } | Self::TooLong { field } => field,
        }
    }

    /// The error, without the name of the field.
    pub fn remedy(&self) -> String {
        const BRACES: &str = r#"{{"{{"}} to write two braces"#;
        match self {
            Self::Unknown { placeholder, .. } => format!(
                "placeholder {{{{{placeholder}}}}} is not known; use .Service.Labels, {}, or {BRACES}",
                FIELDS.join(", ")
            ),
            Self::Open { .. } => format!("{{{{ has no }}}}; use {BRACES}"),
            Self::TooLong { .. } => {
                format!(
                    "placeholders may add at most {MAX_GROWTH_BYTES} bytes to the settings of a container"
                )
            }
        }
    }
}

/// Fills in all settings of the container. A setting with an error stays as it is.
fn fill_container(
    container: &ContainerSpec,
    value: impl Fn(&str) -> Option<String>,
) -> (ContainerSpec, Vec<Error>) {
    let (mut container, mut errors, mut room) = (container.clone(), Vec::new(), MAX_GROWTH_BYTES);
    for (field, text) in settings(&mut container) {
        match fill(&field, text, &mut room, &value) {
            Ok(filled) => *text = filled,
            Err(error) => errors.push(error),
        }
    }
    (container, errors)
}

/// The settings that may have placeholders, each with its name.
fn settings(container: &mut ContainerSpec) -> impl Iterator<Item = (String, &mut String)> {
    let ContainerSpec { hostname, env, mounts, .. } = container;
    let env = env.iter_mut().map(|entry| {
        let variable = entry.split('=').next().unwrap_or_default();
        (format!("env[{variable}]"), entry)
    });
    let mounts = mounts.iter_mut().enumerate().flat_map(|(i, mount)| {
        let paths = [("source".to_owned(), &mut mount.source), ("target".to_owned(), &mut mount.target)];
        let settings = paths.into_iter().chain(mount.volume.iter_mut().flat_map(volume_settings));
        settings.map(move |(field, text)| (format!("mounts[{i}].{field}"), text))
    });
    std::iter::once(("hostname".to_owned(), hostname)).chain(env).chain(mounts)
}

fn volume_settings(volume: &mut VolumeOptions) -> impl Iterator<Item = (String, &mut String)> {
    let labels =
        volume.labels.iter_mut().map(|(name, text)| (format!("volume_options.labels[{name}]"), text));
    let options = volume.driver.iter_mut().flat_map(|driver| &mut driver.options);
    labels.chain(options.map(|(name, text)| (format!("volume_options.driver_config.options[{name}]"), text)))
}

/// A task of a service that has none yet. The name and the labels of the service are real, and the other values are as
/// short as those of a task can be. So a setting that is invalid here is invalid for the tasks too.
#[derive(Clone, Copy)]
pub struct Example<'a> {
    pub service: &'a Annotations,
    pub is_global: bool,
}

impl Example<'_> {
    /// Returns the container with its placeholders replaced, and the errors that every node would find.
    pub fn expand_container(&self, container: &ContainerSpec) -> (ContainerSpec, Vec<Error>) {
        fill_container(container, |placeholder| self.value(placeholder))
    }

    fn value(&self, placeholder: &str) -> Option<String> {
        let id = |letter: &str| letter.repeat(ID_LENGTH);
        let slot = || if self.is_global { id("n") } else { "1".to_owned() };
        Some(match placeholder {
            ".Service.ID" => id("s"),
            ".Service.Name" => self.service.name.clone(),
            ".Node.ID" => id("n"),
            ".Node.Hostname" => "h".to_owned(),
            ".Node.Platform.Architecture" => "arm".to_owned(),
            ".Node.Platform.OS" => "linux".to_owned(),
            ".Task.ID" => id("t"),
            ".Task.Name" => format!("{}.{}.{}", self.service.name, slot(), id("t")),
            ".Task.Slot" => slot(),
            other => label_value(self.service, other)?,
        })
    }
}

/// The values that placeholders refer to.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub task: &'a Task,
    pub node: &'a NodeId,
    pub description: &'a NodeDescription,
}

impl Context<'_> {
    /// Replaces the placeholders of `text`, which is the value of `field`.
    pub fn expand(&self, field: &str, text: &str) -> Result<String, Error> {
        let mut room = MAX_GROWTH_BYTES;
        fill(field, text, &mut room, |placeholder| self.value(placeholder))
    }

    /// Replaces the placeholders in all settings of a container.
    pub fn expand_container(&self, container: &ContainerSpec) -> Result<ContainerSpec, Error> {
        let (container, errors) = fill_container(container, |placeholder| self.value(placeholder));
        errors.into_iter().next().map_or(Ok(container), Err)
    }

    /// Each placeholder with its value, except for the labels of the service.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, String)> {
        FIELDS.into_iter().filter_map(|field| Some((field, self.value(field)?)))
    }

    fn value(&self, placeholder: &str) -> Option<String> {
        let (task, platform) = (self.task, &self.description.platform);
        Some(match placeholder {
            ".Service.ID" => task.service.to_string(),
            ".Service.Name" => task.service_annotations.name.clone(),
            ".Node.ID" => self.node.to_string(),
            ".Node.Hostname" => self.description.hostname.clone(),
            ".Node.Platform.Architecture" => platform.architecture.clone(),
            ".Node.Platform.OS" => platform.os.clone(),
            ".Task.ID" => task.id.to_string(),
            ".Task.Name" => task.annotations.name.clone(),
            // Tasks of global services have no slot; Docker puts the node there.
            ".Task.Slot" if task.slot.0 == 0 => self.node.to_string(),
            ".Task.Slot" => task.slot.0.to_string(),
            other => label_value(&task.service_annotations, other)?,
        })
    }
}

/// `room` is the number of bytes that values may still add.
fn fill(
    field: &str,
    text: &str,
    room: &mut usize,
    value: impl Fn(&str) -> Option<String>,
) -> Result<String, Error> {
    let unknown = |placeholder| Error::Unknown { field: field.into(), placeholder };
    let pieces = go_template::placeholders(text).map_err(|error| match error {
        PlaceholderError::Unclosed => Error::Open { field: field.into() },
        PlaceholderError::Unsupported(action) => unknown(action),
    })?;
    let mut filled = String::with_capacity(text.len());
    for piece in pieces {
        filled += &match piece {
            Piece::Text(text) => text,
            Piece::Field { path, action } => {
                let value = value(&path).ok_or_else(|| unknown(action.into()))?;
                let growth = value.len().saturating_sub(action.len());
                *room = room.checked_sub(growth).ok_or_else(|| Error::TooLong { field: field.into() })?;
                value
            }
        };
    }
    Ok(filled)
}

/// A label that the service lacks is empty.
fn label_value(service: &Annotations, placeholder: &str) -> Option<String> {
    Some(service.labels.get(placeholder.strip_prefix(".Service.Labels.")?).cloned().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::model::{Driver, Mount};
    use crate::wire;

    fn task() -> Task {
        let labels = BTreeMap::from([("tier".to_owned(), "front".to_owned())]);
        let task = wire::Task {
            id: "t1".into(),
            service_id: "s1".into(),
            slot: 2,
            status: Some(wire::TaskStatus::default()),
            annotations: Some(wire::Annotations { name: "web.2.t1".into(), ..Default::default() }),
            service_annotations: Some(wire::Annotations { name: "web".into(), labels }),
            spec: Some(wire::TaskSpec {
                runtime: Some(wire::task_spec::Runtime::Container(Default::default())),
                ..Default::default()
            }),
            ..Default::default()
        };
        task.try_into().unwrap()
    }

    fn example(container: &ContainerSpec) -> (ContainerSpec, Vec<Error>) {
        let labels = [("tier".into(), "front".into()), ("long".into(), "x".repeat(4096))].into();
        let service = &Annotations { name: "web".into(), labels };
        Example { service, is_global: false }.expand_container(container)
    }

    fn example_hostname(text: &str) -> Result<String, Error> {
        let (container, mut errors) = example(&ContainerSpec { hostname: text.into(), ..Default::default() });
        errors.pop().map_or(Ok(container.hostname), Err)
    }

    #[test]
    fn an_example_has_every_field_and_the_labels_of_its_service() {
        assert_eq!(
            example_hostname("{{.Service.Name}}-{{.Task.Slot}}.{{.Service.Labels.tier}}").unwrap(),
            "web-1.front"
        );
        for field in FIELDS {
            example_hostname(&format!("{{{{{field}}}}}")).unwrap();
        }
    }

    #[test]
    fn placeholders_cannot_multiply_the_size_of_a_spec() {
        let env = vec![format!("A={}", "{{.Service.Labels.long}}".repeat(100)); 3];
        let (_, errors) = example(&ContainerSpec { env, ..Default::default() });
        assert_eq!(errors, [Error::TooLong { field: "env[A]".into() }]);
    }

    #[test]
    fn fields_are_filled_in_and_the_rest_is_refused() {
        let (task, node) = (task(), "n1".into());
        let description = NodeDescription { hostname: "h1".into(), ..NodeDescription::default() };
        let context = Context { task: &task, node: &node, description: &description };
        for (text, value) in [
            ("plain", "plain"),
            ("web-{{.Task.Slot}}.{{ .Node.Hostname }}", "web-2.h1"),
            ("{{.Service.Name}}/{{.Task.Name}}/{{.Task.ID}}", "web/web.2.t1/t1"),
            (r#"{{index .Service.Labels "tier"}}{{.Service.Labels.none}}"#, "front"),
            (r#"{{"{{"}} .Extension }}"#, "{{ .Extension }}"),
            ("{{`{{.Task.Slot}}`}}-{{.Task.Slot}}", "{{.Task.Slot}}-2"),
            (r#"{{ "a\\b\"}}" }}"#, r#"a\b"}}"#),
        ] {
            assert_eq!(context.expand("env", text).unwrap(), value, "{text}");
        }
        assert_eq!(context.fields().count(), FIELDS.len());
        for text in ["{{.Task.Slot", "{{if .Task}}x{{end}}", "{{.Nope}}", r#"{{"}}"#, r#"{{"a"b"}}"#] {
            let error = context.expand("hostname", text).unwrap_err();
            assert!(error.to_string().starts_with("hostname: "), "{text}: {error}");
            assert_eq!(example_hostname(text), Err(error));
        }
    }

    #[test]
    fn all_settings_of_a_container_are_expanded_and_checked_alike() {
        let (task, node, description) = (task(), "n1".into(), NodeDescription::default());
        let context = Context { task: &task, node: &node, description: &description };
        let container = |slot: &str| ContainerSpec {
            hostname: format!("web-{slot}"),
            env: vec!["A=1".into(), format!("F=backup-{slot}")],
            mounts: vec![Mount {
                source: format!("/a/{slot}"),
                target: format!("/b/{slot}"),
                volume: Some(VolumeOptions {
                    labels: [("slot".into(), slot.into())].into(),
                    driver: Some(Driver {
                        name: String::new(),
                        options: [("device".into(), format!(":/c/{slot}"))].into(),
                    }),
                    ..Default::default()
                }),
                ..Default::default()
            }],
            ..Default::default()
        };
        let expanded = context.expand_container(&container("{{.Task.Slot}}"));
        assert_eq!(expanded, Ok(container("2")));
        assert_eq!(example(&container("{{.Task.Slot}}")), (container("1"), vec![]));
        let unknown = container("{{ .Extension }}");
        let (_, errors) = example(&unknown);
        let fields: Vec<&str> = errors.iter().map(Error::field).collect();
        assert_eq!(fields[..4], ["hostname", "env[F]", "mounts[0].source", "mounts[0].target"]);
        let of_volume = ["labels[slot]", "driver_config.options[device]"];
        assert_eq!(fields[4..], of_volume.map(|field| format!("mounts[0].volume_options.{field}")));
        assert_eq!(context.expand_container(&unknown).as_ref(), Err(&errors[0]));
        let message = errors[1].to_string();
        assert!(message.starts_with("env[F]: placeholder {{ .Extension }} is not known"), "{message}");
        assert!(message.ends_with(r#"or {{"{{"}} to write two braces"#), "{message}");
    }

    proptest! {
        #[test]
        fn every_text_can_be_written(text in "([{}\"\\\\ .a]|\\PC){0,20}") {
            let written = text.replace("{{", r#"{{"{{"}}"#);
            prop_assert_eq!(example_hostname(&written), Ok(text));
        }

        #[test]
        fn no_input_makes_the_parser_panic(text in "([{}\"`\\\\ .a]|\\PC){0,20}") {
            let _ = example_hostname(&text);
        }
    }
}
