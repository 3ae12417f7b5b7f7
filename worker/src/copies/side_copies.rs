//! Turns the commands on side copies into calls of the engine.

use std::num::NonZeroU64;

use engine::copies::{
    Activation, CopyRequest, Error, Inspection, Job, LastPass, ReceiveMode, Retirement, SideCopyRef, Stream,
};
use proto::copy::copy_group::Mode;
use proto::copy::outcome::Kind;
use proto::copy::{Activate, CopyGroup, Failure, Inspect, Receive, Remove, Retire};
use proto::model::CopyOptions;
use proto::peer::Grant;
use proto::with_causes;

use super::{Answer, Commands, refusal, until_cancelled};

pub(super) async fn inspect(commands: &Commands, command: Inspect, job: &Job) -> Answer {
    let Inspect { volumes, all_side_copies, measure } = command;
    let inspection = Inspection { volumes: parse_all(volumes)?, all_side_copies, measure };
    Ok(Some(Kind::Inspected(commands.copies()?.inspect(inspection, job).await?)))
}

pub(super) async fn copy(commands: &Commands, command: CopyGroup, job: &Job) -> Answer {
    let options = CopyOptions::try_from(command.options.unwrap_or_default()).map_err(refusal)?;
    let last_pass = match (Mode::try_from(command.mode).map_err(refusal)?, options) {
        (Mode::Live, _) => LastPass::Deferred,
        (Mode::Frozen, CopyOptions::Freeze(options)) => LastPass::Frozen(options),
        (Mode::Frozen, CopyOptions::Stop) | (Mode::Stopped, _) => LastPass::Stopped,
    };
    let request = CopyRequest {
        copies: parse_all(command.copies)?,
        last_pass,
        bytes_per_second: NonZeroU64::new(command.bytes_per_second),
    };

    if !command.expect_files.is_empty() {
        let volumes = request.copies.iter().map(|copy| copy.volume.clone());
        let filled = volumes.filter(|volume| command.expect_files.contains(&volume.name));
        commands.copies()?.check_not_emptied(filled.collect()).await?;
    }

    let peer = match &command.peer {
        Some(grant) => Some(connect(commands, grant, job).await?),
        None => None,
    };
    Ok(Some(Kind::Copied(commands.copies()?.copy(request, peer, job).await?)))
}

pub(super) async fn receive(commands: &Commands, command: Receive, job: &Job) -> Answer {
    let copies = parse_all(command.copies)?;
    let mode = match command.history_time {
        Some(time) => ReceiveMode::KeepingHistory { now: time.try_into().map_err(refusal)? },
        None if command.is_journalled => ReceiveMode::Journalled,
        None => ReceiveMode::InPlace,
    };
    let grant = command.peer.ok_or_else(|| refusal("the command names no sender"))?;

    let stream = connect(commands, &grant, job).await?;
    Ok(Some(Kind::Copied(commands.copies()?.receive(copies, mode, stream, job).await?)))
}

pub(super) async fn activate(commands: &Commands, command: Activate) -> Answer {
    let mut activations = Vec::new();
    for proto::copy::Activation { copy, generation, epoch, set_aside_as, labels } in command.volumes {
        let copy = SideCopyRef::try_from(copy.unwrap_or_default())?;
        let aside = (!set_aside_as.is_empty()).then(|| SideCopyRef::new(copy.volume.clone(), set_aside_as));
        activations.push(Activation { copy, generation, epoch, set_aside_as: aside.transpose()?, labels });
    }
    Ok(Some(Kind::SetAside(commands.copies()?.activate(activations).await?)))
}

pub(super) async fn retire(commands: &Commands, command: Retire) -> Answer {
    let mut retirements = Vec::new();
    for proto::copy::Retirement { copy, epoch } in command.volumes {
        retirements.push(Retirement { copy: copy.unwrap_or_default().try_into()?, epoch });
    }
    Ok(Some(Kind::SetAside(commands.copies()?.retire(retirements).await?)))
}

/// A copy that cannot be removed does not keep the others.
pub(super) async fn remove(commands: &Commands, command: Remove) -> Answer {
    let copies: Vec<SideCopyRef> = parse_all(command.copies)?;
    let mut outcome = Ok(());
    for copy in &copies {
        outcome = outcome.and(commands.copies()?.remove(copy).await);
    }
    outcome?;
    Ok(None)
}

async fn connect(commands: &Commands, grant: &Grant, job: &Job) -> Result<Box<dyn Stream>, Failure> {
    let connecting = async {
        let connected = Box::pin(commands.peers.connect(grant)).await;
        connected.map_err(|error| Failure { message: with_causes(&error), is_transient: true })
    };
    Ok(Box::new(until_cancelled(job, connecting).await?))
}

pub(super) fn parse_all<M, T: TryFrom<M, Error = Error>>(messages: Vec<M>) -> Result<Vec<T>, Error> {
    messages.into_iter().map(T::try_from).collect()
}
