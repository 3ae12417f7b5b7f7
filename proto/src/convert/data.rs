//! Converts secrets and configs. A message has the data that its object has: see `DataObject::without_data`.

use std::sync::Arc;

use super::scalar::{annotations_in, annotations_out, id, meta_in, meta_out, optional_id, required};
use super::{Error, Within};
use crate::model::{DataId, DataKind, DataObject, DataSpec, Sensitive};
use crate::{store, wire};

const TEMPLATE_DRIVER: &str = "golang";

impl TryFrom<wire::SecretSpec> for DataSpec {
    type Error = Error;

    fn try_from(spec: wire::SecretSpec) -> Result<Self, Error> {
        let wire::SecretSpec { annotations, data, templating, driver } = spec;
        let spec = Self::try_from(wire::ConfigSpec { annotations, data, templating })?;
        if driver.is_some_and(|driver| !driver.name.is_empty()) {
            return Err(Error::unsupported("driver", "plugins for secrets"));
        }
        Ok(Self { kind: DataKind::Secret, ..spec })
    }
}

impl TryFrom<wire::ConfigSpec> for DataSpec {
    type Error = Error;

    fn try_from(spec: wire::ConfigSpec) -> Result<Self, Error> {
        let data = Arc::new(Sensitive::new(spec.data));
        let is_template = match spec.templating.unwrap_or_default().name.as_str() {
            "" => false,
            name if name.eq_ignore_ascii_case(TEMPLATE_DRIVER) => true,
            name => return Err(Error::invalid("templating.name", name, TEMPLATE_DRIVER)),
        };
        Ok(Self { kind: DataKind::Config, annotations: annotations_in(spec.annotations), data, is_template })
    }
}

impl From<&DataSpec> for wire::SecretSpec {
    fn from(spec: &DataSpec) -> Self {
        let wire::ConfigSpec { annotations, data, templating } = spec.into();
        Self { annotations, data, templating, driver: None }
    }
}

impl From<&DataSpec> for wire::ConfigSpec {
    fn from(spec: &DataSpec) -> Self {
        Self {
            annotations: annotations_out(&spec.annotations),
            data: spec.data.expose().clone(),
            templating: spec
                .is_template
                .then(|| wire::Driver { name: TEMPLATE_DRIVER.into(), ..Default::default() }),
        }
    }
}

macro_rules! objects {
    ($($message:ty),+) => {$(
        impl TryFrom<$message> for DataObject {
            type Error = Error;

            fn try_from(object: $message) -> Result<Self, Error> {
                let own: DataId = id("id", object.id)?;
                let revision = object.revision.unwrap_or_default();
                Ok(Self {
                    meta: meta_in(object.meta)?,
                    spec: required("spec", object.spec)?.try_into().within("spec")?,
                    origin: optional_id(revision.origin).unwrap_or_else(|| own.clone()),
                    revision: revision.number.max(1),
                    is_retired: revision.retired,
                    id: own,
                })
            }
        }

        impl From<&DataObject> for $message {
            fn from(object: &DataObject) -> Self {
                Self {
                    id: object.id.to_string(),
                    meta: meta_out(&object.meta),
                    spec: Some((&object.spec).into()),
                    revision: Some(wire::Revision {
                        origin: object.origin.to_string(),
                        number: object.revision,
                        retired: object.is_retired,
                    }),
                }
            }
        }
    )+};
}
objects!(wire::Secret, wire::Config);

impl TryFrom<store::DataObject> for DataObject {
    type Error = Error;

    fn try_from(object: store::DataObject) -> Result<Self, Error> {
        match required("kind", object.kind)? {
            store::data_object::Kind::Secret(secret) => secret.try_into(),
            store::data_object::Kind::Config(config) => config.try_into(),
        }
    }
}

impl From<&DataObject> for store::DataObject {
    fn from(object: &DataObject) -> Self {
        let kind = match object.spec.kind {
            DataKind::Secret => store::data_object::Kind::Secret(object.into()),
            DataKind::Config => store::data_object::Kind::Config(object.into()),
        };
        Self { kind: Some(kind) }
    }
}
