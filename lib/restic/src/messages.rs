//! The JSON that restic prints.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

const ORDER_TAG_PREFIX: &str = "order=";

pub type OnProgress<'a> = dyn Fn(Progress) + Sync + 'a;

#[derive(Deserialize)]
#[serde(tag = "message_type", rename_all = "lowercase")]
pub(crate) enum Message {
    Status(Progress),
    Summary(Summary),
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Progress {
    #[serde(rename = "bytes_done", alias = "bytes_restored")]
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// The result of a backup.
#[derive(Clone, Debug, Deserialize)]
pub struct Summary {
    /// restic 0.14 reports only the first eight digits.
    pub snapshot_id: String,
    #[serde(rename = "total_files_processed")]
    pub files: u64,
    #[serde(rename = "total_bytes_processed")]
    pub size_bytes: u64,
    /// The data that the repository lacked, before compression.
    #[serde(rename = "data_added")]
    pub added_bytes: u64,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Snapshot {
    pub id: String,
    #[serde(deserialize_with = "time")]
    pub time: SystemTime,
    #[serde(default)]
    pub tags: Vec<String>,
}

impl Message {
    /// Returns `None` for all other output.
    pub(crate) fn parse(line: &[u8]) -> Option<Self> {
        serde_json::from_slice(line).ok()
    }
}

impl Snapshot {
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own == tag)
    }

    /// The time by which snapshots are sorted.
    pub(crate) fn order(&self) -> SystemTime {
        let millis = self.tags.iter().find_map(|tag| tag.strip_prefix(ORDER_TAG_PREFIX)?.parse().ok());
        millis.and_then(|millis| UNIX_EPOCH.checked_add(Duration::from_millis(millis))).unwrap_or(self.time)
    }
}

/// A tag that sorts a snapshot by `stamp`. restic's own time comes from the machine's clock, which can go back.
pub fn order_tag(stamp: SystemTime) -> String {
    format!("{ORDER_TAG_PREFIX}{}", stamp.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
}

fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SystemTime, D::Error> {
    let time: jiff::Timestamp = String::deserialize(deserializer)?.parse().map_err(D::Error::custom)?;
    time.try_into().map_err(D::Error::custom)
}
