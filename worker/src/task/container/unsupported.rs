//! Refuses tasks whose spec uses a feature that this version does not have. Running them without the feature could be
//! harmful and stay unnoticed. Managers refuse such services as well, but earlier versions accepted more of them.

use proto::convert::refused_settings;
use proto::model::Task;
use proto::{log_driver, wire};

use super::Error;

/// `container` is the task's container spec, with its placeholders filled in.
pub(super) fn refuse(task: &Task, container: &wire::ContainerSpec) -> Result<(), Error> {
    if let Some(error) = refused_settings(container).into_iter().next() {
        return Err(error.into());
    }
    match super::log_driver(task).and_then(log_driver::refused_settings) {
        Some(error) => Err(error.within("log_driver").into()),
        None => Ok(()),
    }
}
