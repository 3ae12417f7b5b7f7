//! The JSON of a secret or config.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::model::{DataKind, DataObject};

use crate::answer::common::Driver;
use crate::answer::service::{Data, DataSpec};
use crate::parts;

/// The data of a secret are left out, even if the object has them.
pub fn data_object(object: &DataObject) -> Data {
    let spec = &object.spec;
    Data {
        id: object.id.to_string(),
        meta: parts::meta(&object.meta),
        spec: DataSpec {
            annotations: parts::annotations(&spec.annotations),
            data: (spec.kind == DataKind::Config).then(|| STANDARD.encode(spec.data.expose())),
            templating: spec.is_template.then(|| Driver { name: "golang".into(), ..Driver::default() }),
        },
        revision: object.revision,
    }
}
