//! The JSON of a secret or config.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::model::{DataKind, DataObject};
use serde_json::{Value, json};

use super::{annotated, object};

/// The data of a secret are left out, even if the object has them.
pub fn data_object(data: &DataObject) -> Value {
    let mut spec = json!({});
    if data.spec.kind == DataKind::Config {
        spec["Data"] = STANDARD.encode(data.spec.data.expose()).into();
    }
    if data.spec.is_template {
        spec["Templating"] = json!({ "Name": "golang" });
    }
    let mut json = object(data.id.as_str(), &data.meta);
    json.insert("Spec".into(), annotated(&data.spec.annotations, spec));
    // Docker has no such field.
    json.insert("Revision".into(), data.revision.into());
    json.into()
}
