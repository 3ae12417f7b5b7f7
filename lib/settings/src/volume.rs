//! The table of a volume's settings for copies and standbys, which `volume update` and stack files share.

use std::time::Duration;

use proto::model::{
    CopyOptions, CopySettings, Failover, FreezeOptions, HistoryPolicy, Hook, StandbyPolicy, VolumeSettings,
};
use proto::units;

use crate::setting::{Error, Setting, refuse_any};
use crate::values::{positive_duration, some};
use crate::words::{SWITCH, Words};

const AUTOMATIC: Words<bool> = Words(&[("auto", true), ("manual", false)]);
const STOPPING: Words<bool> = Words(&[("freeze", false), ("stop", true)]);

/// The settings that the user has named.
#[derive(Default)]
pub struct Draft {
    standby: StandbyDraft,
    copies: CopiesDraft,
    is_excluded: Option<bool>,
}

#[derive(Default, PartialEq)]
struct StandbyDraft {
    count: Option<u32>,
    interval: Option<Duration>,
    nodes: Option<Vec<String>>,
    keep_history: Option<Duration>,
    history_limit: Option<u64>,
    is_automatic: Option<bool>,
    max_age: Option<Duration>,
    lease: Option<Duration>,
}

#[derive(Default, PartialEq)]
struct CopiesDraft {
    stops: Option<bool>,
    max_pause: Option<Duration>,
    before: Option<Vec<Hook>>,
    after: Option<Vec<Hook>>,
    hook_timeout: Option<Duration>,
    bytes_per_second: Option<u64>,
    keep: Option<Duration>,
}

pub const SETTINGS: &[Setting<Draft>] = &[
    Setting::single("standby", |it, text| some(&mut it.standby.count, count(text))),
    Setting::single("every", |it, text| some(&mut it.standby.interval, positive_duration(text))),
    Setting::list("standby-node", |it, text| {
        let names = text.split([',', ' ']).filter(|name| !name.is_empty());
        it.standby.nodes.get_or_insert_default().extend(names.map(String::from));
        Ok(())
    }),
    Setting::single("keep-history", |it, text| some(&mut it.standby.keep_history, history_time(text))),
    Setting::single("history-limit", |it, text| {
        some(&mut it.standby.history_limit, units::parse_bytes(text))
    }),
    Setting::single("failover", |it, text| some(&mut it.standby.is_automatic, AUTOMATIC.parse(text))),
    Setting::single("max-age", |it, text| some(&mut it.standby.max_age, positive_duration(text))),
    Setting::single("lease", |it, text| some(&mut it.standby.lease, positive_duration(text))),
    Setting::single("copy-mode", |it, text| some(&mut it.copies.stops, STOPPING.parse(text))),
    Setting::single("max-pause", |it, text| some(&mut it.copies.max_pause, positive_duration(text))),
    Setting::list("before-copy", |it, text| add_hook(it.copies.before.get_or_insert_default(), text)),
    Setting::list("after-copy", |it, text| add_hook(it.copies.after.get_or_insert_default(), text)),
    Setting::single("hook-timeout", |it, text| some(&mut it.copies.hook_timeout, positive_duration(text))),
    Setting::single("rate-limit", |it, text| {
        some(&mut it.copies.bytes_per_second, units::parse_bytes(text.trim_end_matches("/s")))
    }),
    Setting::single("keep", |it, text| some(&mut it.copies.keep, positive_duration(text))),
    Setting::single("exclude", |it, text| some(&mut it.is_excluded, SWITCH.parse(text))),
];

/// The rows for standbys, which a stack may have too.
pub const STANDBY_SETTINGS: &[Setting<Draft>] = SETTINGS.split_at(8).0;

impl Draft {
    pub fn hooks_mut(&mut self) -> impl Iterator<Item = &mut Hook> {
        self.copies.before.iter_mut().chain(&mut self.copies.after).flatten()
    }

    /// Returns only the parts in which the user has named a setting. Their other settings come from `base`.
    pub fn finish(self, base: VolumeSettings) -> Result<VolumeSettings, Error> {
        let mut settings = VolumeSettings { is_excluded: self.is_excluded, ..VolumeSettings::default() };
        if self.standby != StandbyDraft::default() {
            settings.standby = Some(self.standby.finish(base.standby.unwrap_or_default())?);
        }
        if self.copies != CopiesDraft::default() {
            settings.copies = Some(self.copies.finish(base.copies.unwrap_or_default())?);
        }
        Ok(settings)
    }
}

impl StandbyDraft {
    fn finish(self, base: StandbyPolicy) -> Result<StandbyPolicy, Error> {
        let count = match self.count {
            // A variable can so switch off the standby of a file that has the other keys.
            Some(0) => {
                let keep = self.keep_history.filter(Duration::is_zero).unwrap_or(HistoryPolicy::DEFAULT_KEEP);
                return Ok(StandbyPolicy {
                    history: HistoryPolicy { keep, limit_bytes: None },
                    ..StandbyPolicy::default()
                });
            }
            None if base.count == 0 => {
                return Err(Error::new("standby", "it is missing: set the number of standbys, such as 1"));
            }
            count => count.unwrap_or(base.count),
        };

        let interval = self.interval.unwrap_or(base.interval);
        if interval < StandbyPolicy::MIN_INTERVAL {
            return Err(Error::new("every", "expected at least 1s"));
        }

        let failover = self.failover(base.failover)?;
        if failover.is_some_and(|failover| failover.max_age <= interval) {
            let interval = units::duration(interval);
            return Err(Error::new(
                "max-age",
                format!("it must exceed the {interval} between two refreshes"),
            ));
        }

        let history = self.history(base.history)?;
        Ok(StandbyPolicy { count, interval, nodes: self.nodes.unwrap_or(base.nodes), failover, history })
    }

    fn history(&self, base: HistoryPolicy) -> Result<HistoryPolicy, Error> {
        let keep = self.keep_history.unwrap_or(base.keep);
        if keep.is_zero() {
            let has_limit = self.history_limit.is_some_and(|bytes| bytes > 0);
            refuse_any(&[("history-limit", has_limit)], "it has no effect if keep-history is 0")?;
            return Ok(HistoryPolicy { keep, limit_bytes: None });
        }

        let limit_bytes = self.history_limit.or(base.limit_bytes).filter(|bytes| *bytes > 0);
        Ok(HistoryPolicy { keep, limit_bytes })
    }

    fn failover(&self, base: Option<Failover>) -> Result<Option<Failover>, Error> {
        if !self.is_automatic.unwrap_or(base.is_some()) {
            let named = [("max-age", self.max_age.is_some()), ("lease", self.lease.is_some())];
            refuse_any(&named, "it has no effect unless failover is auto")?;
            return Ok(None);
        }

        let Some(max_age) = self.max_age.or(base.map(|base| base.max_age)) else {
            let reason = "it is missing: a failover loses the latest writes, so set a limit, such as 5m";
            return Err(Error::new("max-age", reason));
        };
        let lease = self.lease.or(base.map(|base| base.lease)).unwrap_or(Failover::DEFAULT_LEASE);
        if !(Failover::MIN_LEASE..=Failover::MAX_LEASE).contains(&lease) {
            return Err(Error::new("lease", "expected 4s to 10m"));
        }
        Ok(Some(Failover { max_age, lease }))
    }
}

impl CopiesDraft {
    fn finish(self, base: CopySettings) -> Result<CopySettings, Error> {
        Ok(CopySettings {
            keep: self.keep.or(base.keep),
            bytes_per_second: self.bytes_per_second.unwrap_or(base.bytes_per_second),
            options: self.options(base.options)?,
        })
    }

    fn options(self, base: CopyOptions) -> Result<CopyOptions, Error> {
        let stops = self.stops.unwrap_or(base == CopyOptions::Stop);
        let base = match base {
            CopyOptions::Freeze(options) => options,
            CopyOptions::Stop => FreezeOptions::default(),
        };

        let timeout = self.hook_timeout.or(base.hooks().find_map(|hook| hook.timeout));
        let mut options = FreezeOptions {
            max_pause: self.max_pause.or(base.max_pause),
            before: self.before.unwrap_or(base.before),
            after: self.after.unwrap_or(base.after),
        };
        for hook in options.before.iter_mut().chain(&mut options.after) {
            hook.timeout = timeout;
        }

        if self.hook_timeout.is_some() && !options.has_hooks() {
            return Err(Error::new("hook-timeout", "it has no effect without before-copy or after-copy"));
        }
        if !stops {
            return Ok(CopyOptions::Freeze(options));
        }

        let hooks = [("before-copy", !options.before.is_empty()), ("after-copy", !options.after.is_empty())];
        refuse_any(&hooks, "no command runs if copy-mode is stop; an empty value removes the commands")?;
        refuse_any(&[("max-pause", self.max_pause.is_some())], "it has no effect if copy-mode is stop")?;
        Ok(CopyOptions::Stop)
    }
}

fn count(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| *count <= StandbyPolicy::MAX_COUNT);
    count.ok_or_else(|| format!("expected a number from 0 to {}, found {text:?}", StandbyPolicy::MAX_COUNT))
}

fn history_time(text: &str) -> Result<Duration, String> {
    let time = if text == "0" { Some(Duration::ZERO) } else { units::parse_duration(text) };
    let time = time.filter(|time| *time <= HistoryPolicy::MAX_KEEP);
    time.ok_or_else(|| format!("expected 0 or a duration of up to 366 days, such as 24h, found {text:?}"))
}

/// Reads `SERVICE:COMMAND`. The error does not quote the text, which may contain a password.
fn add_hook(hooks: &mut Vec<Hook>, text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Ok(());
    }

    let (service, line) = text.split_once(':').unwrap_or_default();
    if service.is_empty() || service.contains(char::is_whitespace) || line.is_empty() {
        return Err("expected SERVICE:COMMAND, such as \"cache:redis-cli save\"".into());
    }

    let command = ["/bin/sh", "-c", line.trim()].map(String::from).into();
    hooks.push(Hook { service: service.into(), command, timeout: None });
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::model::setting_labels::OF_VOLUME;

    use super::*;
    use crate::backup;

    /// Reads `name=value` pairs with `;` between them.
    fn read(base: &VolumeSettings, pairs: &str) -> Result<VolumeSettings, Error> {
        let mut draft = Draft::default();
        for (name, text) in pairs.split(';').filter_map(|pair| pair.split_once('=')) {
            SETTINGS.iter().find(|setting| setting.name == name).unwrap().read(&mut draft, text)?;
        }
        draft.finish(base.clone())
    }

    #[test]
    fn an_update_keeps_the_settings_that_it_does_not_name() {
        let none = VolumeSettings::default();
        let base = read(&none, "standby=2;failover=AUTO;max-age=5m;before-copy=db:a:b;keep=1h").unwrap();

        for (update, whole) in [
            ("every=10s", "standby=2;every=10s;failover=auto;max-age=5m"),
            ("failover=manual", "standby=2"),
            ("keep-history=0;history-limit=0", "standby=2;failover=auto;max-age=5m;keep-history=0s"),
            ("rate-limit=1MiB/s", "rate-limit=1m;before-copy=db: a:b;keep=1h"),
            ("copy-mode=stop;before-copy=", "copy-mode=stop;keep=1h"),
        ] {
            assert_eq!(read(&base, update).unwrap(), read(&none, whole).unwrap(), "{update}");
        }
    }

    #[test]
    fn a_setting_without_effect_is_refused() {
        for (pairs, blamed) in [
            ("every=1m", "standby"),
            ("standby=5", "standby"),
            ("standby=1;every=10ms", "every"),
            ("standby=1;lease=30s", "lease"),
            ("standby=1;failover=auto", "max-age"),
            ("standby=1;failover=auto;max-age=30s", "max-age"),
            ("standby=1;keep-history=0;history-limit=1g", "history-limit"),
            ("standby=1;keep-history=9000h", "keep-history"),
            ("hook-timeout=1m", "hook-timeout"),
            ("copy-mode=stop;after-copy=db:true", "after-copy"),
            ("before-copy=curl http://db", "before-copy"),
        ] {
            assert_eq!(read(&VolumeSettings::default(), pairs).unwrap_err().name, blamed, "{pairs}");
        }
    }

    #[test]
    fn the_managers_know_all_names() {
        let names = SETTINGS.iter().map(|it| it.name).chain(backup::SETTINGS.iter().map(|it| it.name));
        assert_eq!(Vec::from_iter(names), OF_VOLUME);
    }
}
