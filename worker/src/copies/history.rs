//! Turns the commands on the history of a standby into calls of the engine.

use std::num::NonZeroU64;
use std::time::SystemTime;

use engine::copies::{Job, Retention, SideCopyRef, VolumeRef};
use proto::copy::outcome::Kind;
use proto::copy::{Failure, ListPoints, Rewind, Thin};
use proto::model::HistoryPolicy;

use super::side_copies::parse_all;
use super::{Answer, Commands, refusal};

pub(super) async fn thin(commands: &Commands, command: Thin, job: &Job) -> Answer {
    let now = time(command.now)?;
    let unseen = command.unseen.iter().map(|span| Ok(time(span.from)?..time(span.to)?));
    let unseen = unseen.collect::<Result<_, Failure>>()?;
    let HistoryPolicy { keep, limit_bytes } =
        command.policy.unwrap_or_default().try_into().map_err(refusal)?;

    let retention = Retention { now, unseen, keep, limit_bytes };
    Ok(Some(Kind::History(commands.copies()?.thin(parse_all(command.copies)?, retention, job).await?)))
}

pub(super) async fn list_points(commands: &Commands, command: ListPoints) -> Answer {
    Ok(Some(Kind::Points(commands.copies()?.points(parse_all(command.copies)?).await?)))
}

pub(super) async fn rewind(commands: &Commands, command: Rewind, job: &Job) -> Answer {
    let copies: Vec<SideCopyRef> = parse_all(command.copies)?;
    let point = NonZeroU64::new(command.point);
    if command.into_volume.is_empty() {
        return Ok(Some(Kind::Copied(commands.copies()?.rewind(copies, point, &command.into, job).await?)));
    }

    let [copy] = &copies[..] else { return Err(refusal("a new volume takes exactly one copy")) };
    let into = SideCopyRef::new(VolumeRef { name: command.into_volume, host_path: None }, command.into)?;
    Ok(Some(Kind::Copied(commands.copies()?.extract(copy.clone(), point, into, job).await?)))
}

fn time(stamp: Option<impl TryInto<SystemTime, Error: ToString>>) -> Result<SystemTime, Failure> {
    stamp.ok_or_else(|| refusal("the command lacks a time"))?.try_into().map_err(refusal)
}
