//! Writes the settings of a service as labels for Docker's clients, and reads them back.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use proto::model::{ContainerSpec, ServiceSpec};

use crate::service::{DECLARATIONS, Draft, Print, SETTINGS, ServiceSettings};
use crate::setting::Error;

pub type Labels = BTreeMap<String, String>;

/// The keys of the labels of a service's own settings.
pub static OF_SERVICE: LazyLock<Vec<&str>> =
    LazyLock::new(|| SETTINGS.iter().map(|setting| &*setting.label().leak()).collect());

/// Takes the settings out of the labels of a request. The user's own labels remain.
pub fn take(labels: &mut Labels) -> Result<ServiceSettings, Error> {
    let mut draft = Draft::default();
    for setting in SETTINGS.iter() {
        if let Some(text) = labels.remove(&setting.label()) {
            setting.read(&mut draft, &text)?;
        }
    }
    draft.finish()
}

/// A setting that has its default gets no label.
pub fn of_service(spec: &ServiceSpec) -> Labels {
    printed(|print| match print {
        Print::Service(print) => print(spec),
        Print::Container(print) => print(&spec.task.container),
    })
}

pub fn of_container(container: &ContainerSpec) -> Labels {
    printed(|print| match print {
        Print::Service(_) => String::new(),
        Print::Container(print) => print(container),
    })
}

fn printed(text: impl Fn(&Print) -> String) -> Labels {
    let texts = DECLARATIONS.iter().map(|declaration| (&declaration.setting, text(&declaration.print)));
    texts.filter(|(_, text)| !text.is_empty()).map(|(setting, text)| (setting.label(), text)).collect()
}

/// Leaves out the labels without a value.
pub fn filled<const N: usize>(labels: [(&str, String); N]) -> Labels {
    labels
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| (key.into(), value))
        .collect()
}
