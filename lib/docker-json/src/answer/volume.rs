//! Volumes.

use serde::Deserialize;
use serde_json::Value;

use super::common::Map;

answers! {
    #[derive(Deserialize)]
    pub struct Volume {
        name: String = "Name",
        driver: String = "Driver",
        mountpoint: String = "Mountpoint",
        created_at: String = "CreatedAt",
        labels: Option<Map> = "Labels",
        options: Option<Map> = "Options",
        scope: String = "Scope",
        /// The plugin's own description of the volume.
        status: Option<Value> = "Status" omitempty,
        usage_data: Option<UsageData> = "UsageData" omitempty,
    }

    #[derive(Deserialize)]
    pub struct UsageData {
        /// -1: not known.
        size: i64 = "Size",
        ref_count: usize = "RefCount",
    }

    #[derive(Deserialize)]
    pub struct List {
        volumes: Vec<Volume> = "Volumes",
        warnings: Vec<String> = "Warnings",
    }
}

impl Volume {
    /// `None` if the volume was not measured.
    pub fn size_bytes(&self) -> Option<u64> {
        self.usage_data.as_ref()?.size.try_into().ok()
    }
}
