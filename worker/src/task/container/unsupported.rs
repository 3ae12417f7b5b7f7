//! Refuses tasks whose spec uses a feature that this version does not have. Running them without the feature could be
//! harmful and stay unnoticed. Managers refuse such services as well, but earlier versions accepted more of them.

use proto::convert::refused_settings;
use proto::log_driver;
use proto::model::Task;

use super::Error;

pub(super) fn refuse(task: &Task) -> Result<(), Error> {
    if let Some(error) = refused_settings(&task.spec.container).into_iter().next() {
        return Err(error.into());
    }
    match super::log_driver(task).and_then(log_driver::refused_settings) {
        Some(error) => Err(error.within("log_driver").into()),
        None => Ok(()),
    }
}
