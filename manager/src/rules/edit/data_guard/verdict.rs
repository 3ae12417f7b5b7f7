//! Lets the losses pass that the user has named, and words the refusal of the others.
//!
//! Invariant: a confirmation names the data, and holds for one request.

use std::collections::BTreeSet;

use super::mounted::Place;
use super::{Cause, Loss};
use crate::error::{Error, enumerate};
use crate::rules::validate::limits;
use crate::rules::validate::setting_labels::LEAVE_DATA_LABEL;

/// It precedes the flags in the refusal of a deploy. A client without flags puts its own command there.
pub const CONFIRMATION: &str = "repeat the command with \"";

/// The request that is judged.
#[derive(Clone, Copy)]
pub enum Command<'a> {
    Deploy,
    /// The arguments of `swarmctl` that repeat it.
    Rollback(&'a str),
    Update,
    Create,
}

pub fn check_names(names: &[String]) -> Result<(), Error> {
    limits::count("left_data", names.len())?;
    names.iter().try_for_each(|name| limits::length("left_data", name))
}

/// Returns warnings if the change may proceed, and the reason otherwise. `names` come from `--leave-data`.
pub fn verdict(mut losses: Vec<Loss>, names: &[String], command: Command<'_>) -> Result<Vec<String>, String> {
    let mut seen = BTreeSet::new();
    losses.retain(|loss| seen.insert((loss.service.clone(), loss.data.name.clone())));

    // The label of an earlier spec was about an earlier change.
    let reads_labels = !matches!(command, Command::Rollback(_));
    let is_confirmed = |loss: &Loss| names.contains(&loss.data.name) || (reads_labels && loss.is_labelled);
    let refused = Vec::from_iter(losses.iter().filter(|loss| !is_confirmed(loss)));
    if !refused.is_empty() {
        return Err(refusal(&refused, &losses, command));
    }

    let left = losses.iter().map(|loss| {
        format!("service {} starts without the data in {}, which is kept", loss.service, subject(loss))
    });
    let needless = names.iter().filter(|name| losses.iter().all(|loss| loss.data.name != **name));
    let needless =
        needless.map(|name| format!("--leave-data {name} is not needed, since no task loses that data"));
    Ok(left.chain(needless).collect())
}

fn refusal(refused: &[&Loss], all: &[Loss], command: Command<'_>) -> String {
    let facts = Vec::from_iter(refused.iter().map(|loss| fact(loss)));
    let ways = Vec::from_iter(BTreeSet::from_iter(refused.iter().map(|loss| way_along(loss, command))));
    let first = if matches!(command, Command::Rollback(_)) {
        "deploy the earlier settings instead, and "
    } else {
        ""
    };

    format!(
        "{}: to take the data along, {first}{}; to start without it, {}",
        enumerate(&facts),
        enumerate(&ways),
        confirmation(all, command)
    )
}

fn subject(loss: &Loss) -> String {
    format!("{} {} at {}", loss.data.place.kind(), loss.data.name, loss.data.target)
}

fn fact(loss: &Loss) -> String {
    let cause = match &loss.cause {
        Cause::Empty(place) => format!(", and get the empty {place}"),
        Cause::Older(place) => format!(", and get the older data in {place}"),
        Cause::Dropped => String::new(),
        Cause::Moved(target) => format!(", since the mount moves to {target}"),
        Cause::Global => ", since a global service has other data on each node".into(),
    };
    format!("service {} would start without the data in {}{cause}", loss.service, subject(loss))
}

fn way_along(loss: &Loss, command: Command<'_>) -> String {
    let Loss { data, service, .. } = loss;
    let name = &data.name;
    let target = &data.target;
    let is_part = data.mount.iter().flat_map(|mount| &mount.volume).any(|volume| !volume.subpath.is_empty());

    let way = match (&loss.cause, &data.place) {
        (Cause::Global, _) => format!("keep {service} replicated, or constrain it to the node with the data"),
        // The volume's name alone would show all of it.
        _ if is_part => format!("keep the mount at {target} as it is"),
        (Cause::Empty(Place::Path(new)), Place::Path(_)) if matches!(command, Command::Deploy) => {
            format!("stop {}, and move the files from {name} to {new} on its node", data.service)
        }
        (Cause::Moved(_), _) | (_, Place::Path(_)) => format!("keep mounting {name} at {target}"),
        (_, Place::Volume(_)) => mounting(loss, command),
    };
    match command {
        _ if !loss.has_writer => way,
        Command::Deploy => format!("{way}, and add --prune"),
        _ => format!("remove service {} first, and {way}", data.service),
    }
}

fn mounting(loss: &Loss, command: Command<'_>) -> String {
    let name = &loss.data.name;
    let target = &loss.data.target;
    let in_file = format!("mount a volume with \"name: {name}\" at {target}");

    let flag = match command {
        Command::Deploy | Command::Rollback(_) => return in_file,
        Command::Update => "--mount-add",
        Command::Create => "--mount",
    };
    let by_flag = format!("use \"{flag} {}\"", quoted(&format!("source={name},target={target}")));
    if loss.is_of_stack { format!("{in_file}, or {by_flag}") } else { by_flag }
}

/// It also names the losses that are confirmed already, since it replaces the user's flags.
fn confirmation(losses: &[Loss], command: Command<'_>) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(losses.iter().map(|loss| loss.data.name.as_str())));
    let flags = Vec::from_iter(names.iter().map(|name| format!("--leave-data {}", quoted(name)))).join(" ");
    let label = format!("{LEAVE_DATA_LABEL}={}", names.join(","));

    match command {
        Command::Deploy => {
            format!("{CONFIRMATION}{flags}\", or add \"{label}\" to the service's deploy.labels")
        }
        Command::Rollback(arguments) => format!("run \"swarmctl {arguments} {flags}\""),
        Command::Update => {
            format!("{CONFIRMATION}{flags}\", or with Docker's client add the service label \"{label}\"")
        }
        Command::Create => format!("add the service label \"{label}\""),
    }
}

/// Makes one word for a shell.
fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "_-./=,:".contains(it));
    if is_plain { word.into() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}
