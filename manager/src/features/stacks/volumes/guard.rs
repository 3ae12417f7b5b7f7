//! Judges a rollout by `rules::edit::data_guard`, with what the nodes have said about the stack's data.

use proto::model::{ServiceId, StackSpec, Volume, VolumeKind};
use proto::volume::Holding;
use raft_store::Tables;

use super::context::Context;
use super::switches;
use crate::error::Error;
use crate::features::stacks::replica_count::as_scaled;
use crate::rules::edit::data_guard::{self, Command, Findings, Guard, Rollout};

/// `pruned` are the services that the rollout removes.
pub(in crate::features::stacks) fn check_data_stays(
    view: &Tables,
    context: &mut Context<'_>,
    spec: &StackSpec,
    pruned: &[ServiceId],
    command: Command<'_>,
) -> Result<(), Error> {
    let premises = context.premises;
    let scaled = Vec::from_iter(spec.services.iter().map(|service| as_scaled(view, &service.spec)));
    let rollout = Rollout {
        stack: context.stack,
        services: scaled.iter().map(|spec| &**spec).collect(),
        pruned,
        inactive: &premises.inactive_services,
    };

    let losses = Guard { view, findings: &findings(view, context, spec) }.rollout(&rollout);
    match data_guard::verdict(losses, &premises.left_data, command) {
        Ok(warnings) => context.warnings.extend(warnings),
        Err(reason) => context.refuse_for_now(reason)?,
    }
    Ok(())
}

fn findings(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Findings {
    let survey = context.survey();
    let has_files = |holding: &Holding| holding.exists && !holding.is_empty;

    // In the copy of a project's folder, only what tasks have written counts. `switches` guards it unless it is abandoned.
    let is_vacant = |volume: &Volume| match survey.copy(view, volume) {
        holding if matches!(volume.kind, VolumeKind::ProjectFolder { .. }) => {
            !switches::is_abandoned(view, volume, spec) || holding.is_some_and(|it| it.written.is_empty())
        }
        Some(holding) => {
            holding.error.is_empty() && (!has_files(holding) || !holding.project_file.is_empty())
        }
        None => false,
    };
    let vacant = view.volumes().by_owner(context.stack).filter(|volume| is_vacant(volume));

    let holdings = survey.reports.values().flat_map(|report| report.volumes.iter().chain(&report.paths));
    Findings {
        vacant: vacant.map(|volume| volume.id.clone()).collect(),
        filled: holdings.filter(|(_, holding)| has_files(holding)).map(|(name, _)| name.clone()).collect(),
    }
}
