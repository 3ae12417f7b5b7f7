//! Applies a provider's `defaultRule`, a Go template, to the routers that have no rule.
//!
//! Only the usual fields and functions are evaluated. With any other, the routers stay without a rule.

use std::collections::BTreeMap;

use compose::Node;

use super::values::Values;

/// The names and labels of a service, which the template can use.
pub(super) struct Subject {
    name: String,
    container_name: Option<String>,
    labels: BTreeMap<String, String>,
}

impl Subject {
    pub fn new(project: &str, key: &str, service: &Node) -> Self {
        let deploy_labels = service.get("deploy").map(|deploy| deploy.pairs_of("labels")).unwrap_or_default();
        if deploy_labels.keys().any(|label| label.starts_with("traefik.")) {
            let mut labels = deploy_labels;
            labels.insert("com.docker.stack.namespace".into(), project.into());
            return Self { name: normalize(&format!("{project}_{key}")), container_name: None, labels };
        }

        let mut labels = service.pairs_of("labels");
        labels.insert("com.docker.compose.project".into(), project.into());
        labels.insert("com.docker.compose.service".into(), key.into());

        let container_name = service.text_of("container_name").map(String::from);
        Self { name: normalize(&format!("{key}_{project}")), container_name, labels }
    }

    fn expand(&self, template: &str) -> Option<String> {
        let mut parts = template.split("{{");
        let mut text = parts.next()?.to_owned();

        for part in parts {
            let (pipeline, rest) = part.split_once("}}")?;
            text += &self.evaluate(pipeline)?;
            text += rest;
        }
        Some(text)
    }

    fn evaluate(&self, pipeline: &str) -> Option<String> {
        let mut result = None;
        for command in pipeline.split('|') {
            let words = Vec::from_iter(command.split_whitespace());
            result = Some(match words[..] {
                [operand] if operand.starts_with(['.', '"']) => self.operand(operand)?,
                ["index", ".Labels", key] => {
                    self.labels.get(&self.operand(key)?).cloned().unwrap_or_default()
                }
                [function, ref operands @ ..] => {
                    let operands = operands.iter().map(|operand| self.operand(operand));
                    let arguments: Option<Vec<String>> = operands.chain(result.map(Some)).collect();
                    call(function, &arguments?)?
                }
                [] => return None,
            });
        }
        result
    }

    fn operand(&self, word: &str) -> Option<String> {
        match word {
            ".Name" => Some(self.name.clone()),
            ".ContainerName" => self.container_name.clone(),
            _ => word.strip_prefix('"')?.strip_suffix('"').map(String::from),
        }
    }
}

/// A service without any router gets one with the name `key`.
pub(super) fn apply(template: &str, subject: &Subject, key: &str, labels: &mut Values) {
    let Some(rule) = subject.expand(template) else { return };

    let mut routers = labels.section("http.routers").sections();
    if routers.is_empty() && !labels.enables("tcp") && !labels.enables("udp") {
        routers.insert(normalize(key), Values::default());
    }
    for (name, _) in routers.iter().filter(|(_, router)| router.get("rule").is_none()) {
        labels.set(&format!("http.routers.{name}.rule"), &rule);
    }
}

fn call(function: &str, arguments: &[String]) -> Option<String> {
    Some(match (function, arguments) {
        ("normalize", [text]) => normalize(text),
        ("lower", [text]) => text.to_lowercase(),
        ("trimPrefix", [prefix, text]) => text.strip_prefix(prefix.as_str()).unwrap_or(text).into(),
        ("trimSuffix", [suffix, text]) => text.strip_suffix(suffix.as_str()).unwrap_or(text).into(),
        ("replace", [old, new, text]) => text.replace(old.as_str(), new),
        ("default", [fallback, text]) => if text.is_empty() { fallback } else { text }.clone(),
        _ => return None,
    })
}

fn normalize(name: &str) -> String {
    let words = name.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    Vec::from_iter(words).join("-")
}
