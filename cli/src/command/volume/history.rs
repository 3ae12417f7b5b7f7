//! `volume history`: the moments to which a volume can return.

use anyhow::Result;
use clap::Args;
use proto::operation::{HistoryRequest, Moment};
use proto::units::rounded_bytes;
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;

const COLUMNS: [Column; 6] = [
    ("TIME", "Time"),
    ("KIND", "Kind"),
    ("PLACE", "Place"),
    ("SIZE", "Size"),
    ("CHANGE", "Change"),
    ("ID", "ID"),
];

#[derive(Debug, Args)]
pub struct History {
    #[command(flatten)]
    format: ListFormat,
    /// Name of the volume
    volume: String,
}

impl History {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = HistoryRequest { volume: self.volume, until: None };
        let answer = client.operations().history(request).await.answer()?;
        answer.warnings.iter().for_each(warn);
        self.format.print(&COLUMNS, &Vec::from_iter(answer.moments.iter().map(row)))
    }
}

fn row(moment: &Moment) -> Value {
    // The id of a standby would revert to its latest state, and not to this point.
    let id = if moment.point == 0 { moment.id.as_str() } else { "" };

    json!({
        "Time": moment.taken_at.map(|time| time.to_string()).unwrap_or_default(),
        "Kind": moment.kind,
        "Place": moment.place,
        "Size": moment.size_bytes.map(|bytes| rounded_bytes(bytes as f32)).unwrap_or_default(),
        "Change": moment.change(),
        "ID": id,
        "SizeBytes": moment.size_bytes,
        "GrowthBytes": moment.growth_bytes,
        "WrittenBytes": moment.written_bytes,
    })
}
