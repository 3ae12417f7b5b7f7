//! `volume revert`: returns to a side copy, or to a time, or opens that state as a new volume.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proto::model::SideCopy;
use proto::operation::history_request::Until;
use proto::operation::revert_into_request::Moment;
use proto::operation::{HistoryRequest, RevertIntoRequest, RevertRequest};
use proto::volume::ListRequest;
use swarm_client::time;

use super::known::{self, KnownVolumes};
use super::side_copy::{find_copy, find_volume};
use super::{consume, progress};
use crate::client::{Answer as _, Client};
use crate::input::confirm;
use crate::output::warning::{note, warn};
use crate::units;

#[derive(Debug, Args)]
pub struct Revert {
    /// Return to the last kept moment up to this time, such as 2027-01-04T09:30:00Z or 10m
    #[arg(long, value_name = "TIME", value_parser = until, conflicts_with = "copy")]
    to: Option<Until>,
    /// Put that state into this new volume, and leave the present data and its tasks alone
    #[arg(long, value_name = "NEW", conflicts_with_all = ["keep", "consume"])]
    into: Option<String>,
    /// Make the copy itself the live data, which needs no disk space but uses the copy up
    #[arg(long)]
    consume: bool,
    /// Time for which the present data is kept (default: the volume's setting, or 24h)
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    keep: Option<Duration>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Do not wait for the tasks to run
    #[arg(short, long)]
    detach: bool,
    /// Name of the volume
    volume: String,
    /// ID of the copy, as "volume copy ls" shows it (default: the only one that is no standby or history)
    copy: Option<String>,
}

impl Revert {
    pub async fn run(self, client: &Client) -> Result<()> {
        if let Some(into) = &self.into {
            return self.open(client, into.clone()).await;
        }

        let request = match self.to {
            Some(until) => self.choose_moment(client, until).await?,
            None => self.choose_copy(client).await?,
        };
        if !self.force && !confirm::ask("This takes the data back to that time.")? {
            bail!("nothing was reverted");
        }

        let keep = self.keep.map(prost_types::Duration::try_from).transpose()?;
        let request = RevertRequest { volume: self.volume, keep, consume: self.consume, ..request };
        let started = match client.operations().revert(request.clone()).await.answer() {
            Err(refusal) => {
                consume::offer(refusal, self.force)?;
                client.operations().revert(RevertRequest { consume: true, ..request }).await.answer()?
            }
            Ok(started) => started,
        };
        progress::follow_unless(self.detach, client, started).await
    }

    /// This replaces nothing, so it asks no question.
    async fn open(&self, client: &Client, into: String) -> Result<()> {
        let moment = match self.to {
            Some(Until::At(time)) => Moment::At(time),
            Some(Until::Ago(ago)) => Moment::Ago(ago),
            None => {
                let known = known::list(client, ListRequest::default()).await?;
                let copy = find_copy(find_volume(&known, &self.volume)?, self.copy.as_deref())?;
                Moment::CopyId(copy.id.to_string())
            }
        };

        let request = RevertIntoRequest { volume: self.volume.clone(), into, moment: Some(moment) };
        let started = client.operations().revert_into(request).await.answer()?;
        progress::follow_unless(self.detach, client, started).await
    }

    async fn choose_moment(&self, client: &Client, until: Until) -> Result<RevertRequest> {
        let request = HistoryRequest { volume: self.volume.clone(), until: Some(until) };
        let mut answer = client.operations().history(request).await.answer()?;
        let moment = answer.moments.pop().context("the manager has chosen no moment")?;

        answer.warnings.iter().for_each(warn);
        note(answer.plan);
        Ok(RevertRequest { copy_id: moment.id, point: moment.point, ..RevertRequest::default() })
    }

    async fn choose_copy(&self, client: &Client) -> Result<RevertRequest> {
        let known = known::list(client, ListRequest::default()).await?;
        let copy = find_copy(find_volume(&known, &self.volume)?, self.copy.as_deref())?;

        note(announcement(&known, copy));
        Ok(RevertRequest { copy_id: copy.id.to_string(), ..RevertRequest::default() })
    }
}

/// A duration counts back from the managers' time, since the client's clock may differ.
fn until(text: &str) -> Result<Until> {
    Ok(match units::duration(text) {
        Ok(duration) => Until::Ago(duration.try_into()?),
        Err(_) => Until::At(time::parse(text)?.into()),
    })
}

fn announcement(known: &KnownVolumes, copy: &SideCopy) -> String {
    let members = known.values().filter(|known| known.volume.side_copy(&copy.id).is_some());
    let names = Vec::from_iter(members.map(|known| known.volume.id.as_str())).join(", ");
    let time = match copy.taken_at {
        Some(at) => units::ago(at, SystemTime::now()),
        None if copy.purpose.is_kept() => "an unknown time".into(),
        None => "its last refresh".into(),
    };
    format!(
        "The {} copy on {} from {time} replaces the data of {names}, without any later writes. Any tasks restart \
         there, and any present data is kept as a copy.",
        copy.purpose, copy.place.hostname
    )
}
