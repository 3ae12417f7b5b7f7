//! Rules such as `daily=7,weekly=4`, which mean the same as restic's `--keep-*` flags.
//!
//! Only periods with a backup count, so backups never expire merely because no new ones are made.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::field::Error;

const EXPECTED: &str = "counts for last, hourly, daily, weekly, monthly or yearly, such as daily=7,weekly=4";

/// Keeps at least the newest backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retention(BTreeMap<Period, u16>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Period {
    Last,
    Hourly,
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

impl Retention {
    /// Returns the indices of the times to keep: the newest one in each of the newest periods.
    pub fn select(&self, newest_first: &[SystemTime], timezone: &str) -> BTreeSet<usize> {
        let zone = TimeZone::get(timezone).unwrap_or(TimeZone::UTC);
        let mut kept = BTreeSet::new();

        for (period, count) in &self.0 {
            let mut seen = BTreeSet::new();
            let newest_of_each = (0..newest_first.len())
                .filter(|index| period.around(newest_first[*index], &zone).is_none_or(|it| seen.insert(it)));
            kept.extend(newest_of_each.take(usize::from(*count)));
        }
        kept
    }

    /// Returns whether no count is lower than in `other`.
    pub fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|(period, count)| self.0.get(period) >= Some(count))
    }
}

impl Period {
    const ALL: [Self; 6] = [Self::Last, Self::Hourly, Self::Daily, Self::Weekly, Self::Monthly, Self::Yearly];

    const fn name(self) -> &'static str {
        match self {
            Self::Last => "last",
            Self::Hourly => "hourly",
            Self::Daily => "daily",
            Self::Weekly => "weekly",
            Self::Monthly => "monthly",
            Self::Yearly => "yearly",
        }
    }

    /// The year and the number of the period that contains `time`. `None` if it shares its period with no other time.
    fn around(self, time: SystemTime, zone: &TimeZone) -> Option<(i16, i16)> {
        let time = Timestamp::try_from(time).ok()?.to_zoned_datetime(zone.clone());
        let week = time.date().iso_week_date();

        match self {
            Self::Last => None,
            Self::Hourly => Some((time.year(), time.day_of_year() * 24 + i16::from(time.hour()))),
            Self::Daily => Some((time.year(), time.day_of_year())),
            Self::Weekly => Some((week.year(), week.week().into())),
            Self::Monthly => Some((time.year(), time.month().into())),
            Self::Yearly => Some((time.year(), 0)),
        }
    }
}

impl FromStr for Retention {
    type Err = Error;

    /// A bare number counts the last backups.
    fn from_str(text: &str) -> Result<Self, Error> {
        let invalid = |expected| Error::invalid("keep", text, expected);
        let mut counts = BTreeMap::new();

        for rule in text.split(',').filter(|rule| !rule.trim().is_empty()) {
            let (name, count) = rule.split_once('=').unwrap_or(("last", rule));
            let period = Period::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name.trim()));
            let (period, count) =
                period.zip(count.trim().parse::<u16>().ok()).ok_or_else(|| invalid(EXPECTED))?;
            if counts.insert(period, count).is_some() {
                return Err(invalid("each period only once"));
            }
        }

        counts.retain(|_, count| *count > 0);
        if counts.is_empty() {
            return Err(invalid("at least one count above 0, such as daily=7"));
        }
        Ok(Self(counts))
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = self.0.iter().map(|(period, count)| format!("{}={count}", period.name()));
        f.write_str(&Vec::from_iter(rules).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_read_as_people_write_them() {
        for (text, expected) in [(" Weekly = 4, daily=7,", "daily=7,weekly=4"), ("3,yearly=0", "last=3")] {
            assert_eq!(text.parse::<Retention>().unwrap().to_string(), expected);
        }
        for text in ["", "0", "daily", "daily=-1", "nightly=1", "daily=7,daily=1", "7d"] {
            assert_eq!(text.parse::<Retention>().unwrap_err().field(), "keep", "{text}");
        }
    }

    #[test]
    fn the_newest_time_of_each_period_is_kept() {
        let times = ["2027-01-04T08", "2027-01-03T23", "2027-01-03T08", "2026-12-31T08", "2026-06-01T08"];
        let times: [SystemTime; 5] =
            times.map(|time| format!("{time}:30:00Z").parse::<Timestamp>().unwrap().try_into().unwrap());

        for (rules, timezone, expected) in [
            ("daily=3", "", [0, 1, 3]),
            ("daily=3", "Europe/Berlin", [0, 2, 3]),
            ("weekly=9", "", [0, 1, 4]),
            ("monthly=3", "", [0, 3, 4]),
            ("hourly=3", "", [0, 1, 2]),
            ("last=2,yearly=2", "", [0, 1, 3]),
        ] {
            let kept = rules.parse::<Retention>().unwrap().select(&times, timezone);
            assert_eq!(kept, BTreeSet::from(expected), "{rules} {timezone}");
        }
    }
}
