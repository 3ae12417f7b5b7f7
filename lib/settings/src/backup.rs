//! The table of a backup schedule, which a stack or a volume may have. The managers check times and targets.

use proto::model::{BackupScheduleSpec, Retention};

use crate::setting::{Error, Setting};
use crate::values::some;

#[derive(Default, PartialEq, Eq)]
pub struct Draft {
    cron: Option<String>,
    timezone: Option<String>,
    target: Option<String>,
    keep: Option<Retention>,
    verify_cron: Option<String>,
}

pub const SETTINGS: &[Setting<Draft>] = &[
    Setting::single("backup-schedule", |it, text| some(&mut it.cron, filled(text))),
    Setting::single("backup-timezone", |it, text| some(&mut it.timezone, filled(text))),
    Setting::single("backup-target", |it, text| some(&mut it.target, filled(text))),
    Setting::single("backup-keep", |it, text| {
        some(&mut it.keep, text.parse::<Retention>().map_err(|error| error.to_string()))
    }),
    Setting::single("backup-verify", |it, text| some(&mut it.verify_cron, filled(text))),
];

impl Draft {
    pub fn finish(self) -> Result<Option<BackupScheduleSpec>, Error> {
        if self == Self::default() {
            return Ok(None);
        }

        let missing = || Error::new("backup-schedule", "it is missing: set the times, such as \"0 3 * * *\"");
        Ok(Some(BackupScheduleSpec {
            cron: self.cron.ok_or_else(missing)?,
            timezone: self.timezone.unwrap_or_default(),
            target: self.target.unwrap_or_default(),
            keep: self.keep,
            verify_cron: self.verify_cron,
        }))
    }
}

/// A variable that is not set must not end the backups.
fn filled(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("it is empty: set a value, or remove the key".into()) } else { Ok(text.into()) }
}
