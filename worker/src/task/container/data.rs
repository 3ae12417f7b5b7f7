//! Gives a container its secrets and configs, as files, variables and archives, and fills in those that are templates.
//!
//! Invariant: no error has a part of the data.

use std::path::Path;
use std::sync::Arc;

use engine::runtime::{Archive, ContainerConfig, SecretFile};
use go_template::{Function, render_document};
use proto::model::template::Context;
use proto::model::{DataKind, DataReference, DataSpec, DataTarget, Sensitive, Task};
use serde_json::{Value, json};

use super::Error;
use crate::description::NodeInfo;
use crate::task::data::TaskData;

/// The longest `NAME=value` that Linux passes to a program with pages of 4 KiB: `MAX_ARG_STRLEN`, less the final NUL.
const MAX_VARIABLE_BYTES: usize = (128 << 10) - 1;
/// The error about an unknown target lists this many of the known ones.
const MAX_LISTED_TARGETS: usize = 10;

type Data = Arc<Sensitive<Vec<u8>>>;

/// Templates may take a second to fill in.
pub fn add_data(
    mut config: ContainerConfig,
    task: &Task,
    node: &NodeInfo,
    data: &TaskData,
) -> Result<ContainerConfig, Error> {
    let spec = |reference| match data.get(reference) {
        Some(Ok(spec)) => Ok((reference, spec)),
        Some(Err(error)) => Err(refusal(reference, error.to_string())),
        None => Err(refusal(reference, "this node has not received it".into())),
    };
    let objects = task.spec.container.data_references.iter().map(spec).collect::<Result<Vec<_>, _>>()?;
    let context = Context { task, node: &node.node_id, description: &node.description };
    let scope = Scope { placeholders: placeholders(&context), objects: &objects, env: &config.env };
    for (reference, spec) in &objects {
        let refuse = |reason| refusal(reference, reason);
        let data = if spec.is_template { scope.render(spec).map_err(refuse)? } else { spec.data.clone() };
        match reference.target() {
            DataTarget::File(target) => {
                let DataReference { uid, gid, mode, .. } = **reference;
                config.secret_files.push(SecretFile { target, uid, gid, mode: mode & 0o777, data });
            }
            DataTarget::Variable(name) => {
                check_variable(name, data.expose()).map_err(refuse)?;
                config.secret_env.insert(name.to_owned(), data);
            }
            DataTarget::Archive(target) => drop(config.archives.insert(target.into(), Archive::Inline(data))),
        }
    }
    Ok(config)
}

fn refusal(reference: &DataReference, reason: String) -> Error {
    Error::Data { kind: reference.kind.name(), name: reference.name.clone(), reason }
}

fn check_variable(name: &str, value: &[u8]) -> Result<(), String> {
    if value.contains(&0) {
        return Err(format!("the environment variable {name} cannot hold its NUL byte: use a file"));
    }
    if name.len() + 1 + value.len() > MAX_VARIABLE_BYTES {
        return Err(format!("the environment variable {name} can hold less than 128 KiB: use a file"));
    }
    Ok(())
}

/// The placeholders of services as the object of a template.
fn placeholders(context: &Context<'_>) -> Value {
    let mut object = json!({ "Service": { "Labels": context.task.service_annotations.labels.to_map() } });
    for (path, value) in context.fields() {
        *path.split('.').skip(1).fold(&mut object, |object, name| &mut object[name]) = value.into();
    }
    object
}

/// The values that the templates of one task can read. As in Docker, they read each other as they are stored, so there is
/// no cycle.
struct Scope<'a> {
    placeholders: Value,
    objects: &'a [(&'a DataReference, &'a DataSpec)],
    env: &'a [String],
}

impl Scope<'_> {
    fn render(&self, template: &DataSpec) -> Result<Data, String> {
        let secret = |arguments: &[String]| self.read(DataKind::Secret, only(arguments)?);
        let config = |arguments: &[String]| self.read(DataKind::Config, only(arguments)?);
        let env = |arguments: &[String]| self.variable(only(arguments)?);
        let functions = [
            Function { name: "secret", call: &secret },
            Function { name: "config", call: &config },
            Function { name: "env", call: &env },
            Function { name: "join", call: &join },
        ];
        match render_document(template.data.expose(), &self.placeholders, &functions) {
            Ok(text) => Ok(Arc::new(Sensitive::new(text.into_bytes()))),
            Err(error) => Err(format!("template, {error}")),
        }
    }

    /// `wanted` is a target as it is written in the spec, or else an absolute path, or else a name.
    fn read(&self, kind: DataKind, wanted: &str) -> Result<String, String> {
        let of_kind = || self.objects.iter().filter(|(reference, _)| reference.kind == kind);
        let path = DataTarget::File(Path::new(wanted).to_owned());
        let found = of_kind()
            .find(|(reference, _)| reference.written_target() == wanted)
            .or_else(|| of_kind().find(|(reference, _)| reference.target() == path))
            .or_else(|| of_kind().find(|(reference, _)| reference.name == wanted));
        let Some((reference, spec)) = found else {
            let known = of_kind().take(MAX_LISTED_TARGETS).map(|(reference, _)| reference.written_target());
            let known = known.collect::<Vec<_>>().join(", ");
            let known = if known.is_empty() { "none" } else { &known };
            return Err(format!("the service has no such {}; it has {known}", kind.name()));
        };
        text(reference, spec)
    }

    /// A variable that the task lacks is empty.
    fn variable(&self, name: &str) -> Result<String, String> {
        let target = DataTarget::Variable(name);
        if let Some((reference, spec)) =
            self.objects.iter().find(|(reference, _)| reference.target() == target)
        {
            return text(reference, spec);
        }
        let mut entries = self.env.iter().map(|entry| entry.split_once('=').unwrap_or((entry, "")));
        Ok(entries.rfind(|(known, _)| *known == name).map_or("", |(_, value)| value).to_owned())
    }
}

fn text(reference: &DataReference, spec: &DataSpec) -> Result<String, String> {
    let text = str::from_utf8(spec.data.expose()).map(str::to_owned);
    text.map_err(|_| format!("{} {} is not text in UTF-8", reference.kind.name(), reference.name))
}

fn only(arguments: &[String]) -> Result<&str, String> {
    match arguments {
        [argument] => Ok(argument),
        _ => Err("expected one argument".to_owned()),
    }
}

/// Docker's `join` for secrets and configs takes the separator first, unlike that of `--format`.
fn join(arguments: &[String]) -> Result<String, String> {
    let (separator, texts) = arguments.split_first().ok_or("expected a separator and texts")?;
    // The separators alone could take all memory.
    if separator.len().saturating_mul(texts.len()) > DataKind::Config.max_bytes() {
        return Err("the text gets too long".to_owned());
    }
    Ok(texts.join(separator))
}

#[cfg(test)]
mod tests {
    use proto::wire;

    use super::*;
    use crate::task::data::DataStore;
    use crate::task::samples;

    /// The task has the secret `db` as `pw` and as the variable `PW`, and the template `site` as `target`.
    fn filled(template: &[u8], target: &str) -> Result<ContainerConfig, String> {
        let assigned = samples::assigned(|spec| {
            spec.secrets = vec![samples::secret("db", "pw"), samples::secret("db", "env:PW")];
            let file =
                wire::FileTarget { name: target.into(), uid: "33".into(), gid: String::new(), mode: 0o640 };
            spec.configs = vec![wire::ConfigReference {
                config_id: "id-site".into(),
                config_name: "site".into(),
                target: Some(wire::config_reference::Target::File(file)),
                pinned: false,
            }];
        });
        let (store, mut data) = (DataStore::default(), TaskData::default());
        store.apply(vec![
            samples::data(DataKind::Secret, "db", b"hunter2{{", false),
            samples::data(DataKind::Config, "site", template, true),
        ]);
        assert_eq!(store.collect(&assigned.task.spec.container, &mut data), None);
        let config = ContainerConfig { env: vec!["A=1".into(), "A=2=3".into()], ..Default::default() };
        add_data(config, &assigned.task, &samples::node(), &data).map_err(|error| error.to_string())
    }

    #[test]
    fn data_become_files_and_variables() {
        let config = filled(b"plain\\n", "etc/site").unwrap();
        let files = config.secret_files.iter().map(|file| {
            (file.target.to_str().unwrap(), file.uid, file.gid, file.mode, file.data.expose().as_slice())
        });
        let expected: [(_, _, _, _, &[u8]); 2] =
            [("/run/secrets/pw", 0, 0, 0o400, b"hunter2{{"), ("/etc/site", 33, 0, 0o640, b"plain\\n")];
        assert_eq!(files.collect::<Vec<_>>(), expected);
        assert_eq!(config.secret_env["PW"].expose(), b"hunter2{{");
    }

    #[test]
    fn templates_read_the_placeholders_and_what_the_task_has() {
        for (template, expected) in [
            ("{{.Service.Name}}.{{.Task.Slot}} {{.Node.Hostname}} {{.Node.Platform.OS}}", "web.2 h1 linux"),
            ("{{range $k, $v := .Service.Labels}}{{$k}}={{$v}}{{end}}{{.Service.Labels.no}}", "tier=front"),
            (
                r#"{{secret "pw"}} {{secret "/run/secrets/pw"}} {{secret "db"}}"#,
                "hunter2{{ hunter2{{ hunter2{{",
            ),
            (r#"{{env "A"}} {{env "PW"}} [{{env "B"}}]"#, "2=3 hunter2{{ []"),
            (r#"{{config "site"}}"#, r#"{{config "site"}}"#),
            (r#"{{join "-" .Service.Name .Task.Slot}}"#, "web-2"),
        ] {
            let config = filled(template.as_bytes(), "site").unwrap();
            assert_eq!(str::from_utf8(config.secret_files[1].data.expose()), Ok(expected), "{template}");
        }
    }

    #[test]
    fn errors_name_the_object_and_the_place() {
        let large = vec![b'x'; 128 << 10];
        let cases: [(&[u8], _, _); 4] = [
            (
                b"a\n {{secret \"hunter2\"}}",
                "site",
                "template, line 2, column 2: secret: the service has no such secret; it has pw, env:PW",
            ),
            (b"{{env}}", "site", "template, line 1, column 1: env: expected one argument"),
            (b"a\0b", "env:SITE", "the environment variable SITE cannot hold its NUL byte: use a file"),
            (&large, "env:SITE", "the environment variable SITE can hold less than 128 KiB: use a file"),
        ];
        for (template, target, reason) in cases {
            assert_eq!(filled(template, target).unwrap_err(), format!("config site: {reason}"));
        }
    }
}
