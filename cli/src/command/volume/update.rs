//! `volume update`: changes the standbys of a volume, and the options of its copies.

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use proto::model::VolumeSettings;
use proto::standby::{GetSettingsRequest, UpdateSettingsRequest};
use settings::volume::{Draft, SETTINGS};

use crate::client::{Answer as _, Client, idempotent};
use crate::output::warning::warn;

// The table that reads stack files parses the values.
#[derive(Debug, Default, Args)]
pub struct Update {
    /// Number of other nodes that keep a copy; 0 ends the standbys
    #[arg(long, value_name = "NUMBER")]
    standby: Option<String>,
    /// Time between two refreshes of a standby (default: 1m)
    #[arg(long, value_name = "DURATION")]
    every: Option<String>,
    /// Keep standbys only on these nodes; "" allows all
    #[arg(long, value_name = "NODE")]
    standby_node: Vec<String>,
    /// Time for which a standby keeps what a refresh replaces; 0 deletes that history (default: 24h)
    #[arg(long, value_name = "DURATION")]
    keep_history: Option<String>,
    /// Most space for that history (default, or 0: a quarter of the free space)
    #[arg(long, value_name = "BYTES")]
    history_limit: Option<String>,
    /// With "auto", a standby takes over when the node is lost (default: manual)
    #[arg(long, value_name = "MODE")]
    failover: Option<String>,
    /// Age of the oldest standby that takes over automatically
    #[arg(long, value_name = "DURATION")]
    max_age: Option<String>,
    /// Time for which tasks may write while their node is cut off (default: 20s)
    #[arg(long, value_name = "DURATION")]
    lease: Option<String>,
    /// "freeze" or "stop" the tasks at the end of a copy (default: freeze)
    #[arg(long, value_name = "MODE")]
    copy_mode: Option<String>,
    /// Longest time for which a copy freezes the tasks (default: 10s)
    #[arg(long, value_name = "DURATION")]
    max_pause: Option<String>,
    /// Shell commands that run before a copy; "" removes them
    #[arg(long, value_name = "SERVICE:COMMAND")]
    before_copy: Vec<String>,
    /// Shell commands that run after a copy, even a failed one; "" removes them
    #[arg(long, value_name = "SERVICE:COMMAND")]
    after_copy: Vec<String>,
    /// Time limit of each command (default: 10m)
    #[arg(long, value_name = "DURATION")]
    hook_timeout: Option<String>,
    /// Bytes per second that a move or a copy sends; 0 means no limit
    #[arg(long, value_name = "BYTES")]
    rate_limit: Option<String>,
    /// Time for which replaced data is kept (default: 24h)
    #[arg(long, value_name = "DURATION")]
    keep: Option<String>,
    /// The volume needs no protection: backups leave it out, and "status" does not ask for any
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    exclude: Option<String>,
    /// Name of the volume
    volume: String,
}

impl Update {
    pub async fn run(self, client: &Client) -> Result<()> {
        let blame = |error: settings::Error| anyhow!("--{}: {}", error.name, error.reason);
        let draft = self.draft().map_err(blame)?;

        let request = GetSettingsRequest { volume: self.volume.clone() };
        let current = client.standbys().get_settings(request).await.answer()?;
        ensure!(
            self.exclude.is_none() || current.is_excluded.is_some(),
            "--exclude: the manager is too old for it: run \"swarmctl swarm upgrade\""
        );
        let wanted = draft.finish(current.try_into()?).map_err(blame)?;
        ensure!(
            wanted != VolumeSettings::default(),
            "nothing to change: name a setting, such as --standby 1"
        );

        let request = UpdateSettingsRequest { volume: self.volume.clone(), settings: Some((&wanted).into()) };
        let answer =
            idempotent::send(request, async |request| client.standbys().update_settings(request).await)
                .await?;
        answer.warnings.iter().for_each(warn);
        Ok(try_println!("{}", self.volume)?)
    }

    fn draft(&self) -> Result<Draft, settings::Error> {
        let mut draft = Draft::default();
        for (setting, (_, values)) in SETTINGS.iter().zip(self.flags()) {
            values.iter().try_for_each(|text| setting.read(&mut draft, text))?;
        }
        Ok(draft)
    }

    /// In the order of the table.
    fn flags(&self) -> [(&str, &[String]); 16] {
        [
            ("standby", self.standby.as_slice()),
            ("every", self.every.as_slice()),
            ("standby-node", self.standby_node.as_slice()),
            ("keep-history", self.keep_history.as_slice()),
            ("history-limit", self.history_limit.as_slice()),
            ("failover", self.failover.as_slice()),
            ("max-age", self.max_age.as_slice()),
            ("lease", self.lease.as_slice()),
            ("copy-mode", self.copy_mode.as_slice()),
            ("max-pause", self.max_pause.as_slice()),
            ("before-copy", self.before_copy.as_slice()),
            ("after-copy", self.after_copy.as_slice()),
            ("hook-timeout", self.hook_timeout.as_slice()),
            ("rate-limit", self.rate_limit.as_slice()),
            ("keep", self.keep.as_slice()),
            ("exclude", self.exclude.as_slice()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_has_its_flag() {
        let names = Vec::from_iter(SETTINGS.iter().map(|setting| setting.name));
        assert_eq!(names, Update::default().flags().map(|(name, _)| name));
    }
}
