//! Shows the stored upgrade, and follows it through the restarts of the managers.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use proto::RefusalCause;
use proto::model::Upgrade;
use proto::upgrade::{Empty, State, Step, StepState};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use crate::client::{Answer as _, Client, explain, ssh};
use crate::output::format::aligned_table;
use crate::output::warning::{note, warn};
use crate::progress::interrupt::unless_interrupted;

const POLL_PERIOD: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_mins(2);
/// Each attempt may be an SSH login, and ufw's rate limit blocks the sixth within 30 seconds.
const REMOTE_RETRY_PAUSE: Duration = Duration::from_secs(8);
/// Every restart makes a node unreachable for a moment, which is not worth a message.
const POLLS_BEFORE_NOTICE: u32 = 10;

const CONTINUES: &str = "the managers continue: see \"swarmctl swarm upgrade --status\"";

pub async fn last(client: &Client) -> Result<Option<Upgrade>> {
    match client.upgrades().get(Empty {}).await {
        Err(status) if status.code() == Code::Unimplemented => bail!(
            "this manager's release cannot upgrade a swarm: upgrade each node with \
             \"swarmctl node add --release FOLDER USER@HOST\""
        ),
        answer => Ok(answer.answer()?.upgrade.map(Upgrade::try_from).transpose()?),
    }
}

pub async fn status(client: &Client) -> Result<()> {
    let Some(upgrade) = last(client).await? else {
        try_println!("This swarm has had no upgrade.")?;
        return Ok(());
    };
    print_steps(&upgrade.steps)?;
    print_summary(&upgrade)?;
    print_obstacle(&upgrade)
}

pub async fn cancel(client: &Client) -> Result<()> {
    client.upgrades().cancel(Empty {}).await.answer()?;
    print_summary(&unless_interrupted(follow(client), CONTINUES.into()).await?)
}

pub async fn until_complete(client: &Client) -> Result<()> {
    let upgrade = unless_interrupted(follow(client), CONTINUES.into()).await?;
    ensure!(upgrade.state == State::Complete, "the {}", summary(&upgrade));

    warn_about_skipped(&upgrade.steps);
    print_summary(&upgrade)
}

/// Prints each node's progress, and returns the upgrade when it has ended.
async fn follow(client: &Client) -> Result<Upgrade> {
    let mut upgrade = last(client).await?.context("the manager knows no upgrade")?;
    let mut shown = HashMap::new();
    let mut unchanged_polls = 0;
    ssh::silence();

    loop {
        // The node that has just finished comes before the one that has just begun.
        for state in [StepState::Staged, StepState::Upgraded, StepState::Switching, StepState::Failed] {
            for step in upgrade.steps_in(state) {
                if shown.insert(step.node_id.clone(), state) != Some(state) {
                    try_println!("{}: {}", step.hostname, state_name(state))?;
                }
            }
        }
        if !upgrade.is_active() {
            return Ok(upgrade);
        }
        if unchanged_polls == POLLS_BEFORE_NOTICE {
            print_obstacle(&upgrade)?;
        }

        sleep(POLL_PERIOD).await;
        unchanged_polls += 1;
        // A manager that has just restarted may show an earlier state.
        let latest = poll(client, upgrade.timing.max_silence()).await?;
        if latest.meta.version >= upgrade.meta.version && latest != upgrade {
            ensure!(latest.id == upgrade.id, "another upgrade has begun, and {CONTINUES}");
            upgrade = latest;
            unchanged_polls = 0;
        }
    }
}

/// Waits for a manager that restarts. Each call connects again if it has to.
async fn poll(client: &Client, patience: Duration) -> Result<Upgrade> {
    let deadline = Instant::now() + patience;
    let host = client.host();
    let mut notice = Some(format!(
        "Waiting for the manager at {host} to come back. To ask another manager, run \
         \"swarmctl -H URL swarm upgrade --status\"."
    ));

    while Instant::now() < deadline {
        match timeout(ANSWER_TIMEOUT, client.upgrades().get(Empty {})).await {
            Ok(Ok(answer)) if let Some(upgrade) = answer.get_ref().upgrade.clone() => {
                return Ok(upgrade.try_into()?);
            }
            Ok(Err(status)) if is_final(&status) => return Err(explain(status).context(CONTINUES)),
            _ => notice.take().into_iter().for_each(note),
        }
        sleep(if client.is_local() { POLL_PERIOD } else { REMOTE_RETRY_PAUSE }).await;
    }
    bail!("the manager at {host} has not come back: see \"journalctl -u swarmd-upgrade -u swarmd\" there")
}

/// The token was revoked, or the node was demoted.
fn is_final(status: &tonic::Status) -> bool {
    status.code() == Code::Unauthenticated || RefusalCause::of(status) == Some(RefusalCause::NotAManager)
}

pub fn print_steps(steps: &[Step]) -> Result<()> {
    let titles = ["NODE", "VERSION", "PACKAGE", "STATE"].map(String::from);
    let row = |step: &Step| {
        vec![
            step.hostname.clone(),
            step.version.clone(),
            step.package.clone(),
            state_name(step.state()).into(),
        ]
    };

    for line in aligned_table(titles, steps.iter().map(row)).lines() {
        try_println!("{}", line.trim_end())?;
    }
    warn_about_skipped(steps);
    Ok(())
}

fn warn_about_skipped(steps: &[Step]) {
    for step in steps.iter().filter(|step| step.state() == StepState::Skipped) {
        warn(format_args!("{} is skipped: {}", step.hostname, step.reason));
    }
}

fn print_obstacle(upgrade: &Upgrade) -> Result<()> {
    for step in upgrade.steps.iter().filter(|it| it.state() != StepState::Skipped && !it.reason.is_empty()) {
        try_println!("The upgrade is waiting: {}.", step.reason)?;
    }
    Ok(())
}

fn print_summary(upgrade: &Upgrade) -> Result<()> {
    try_println!("The {}.", summary(upgrade))?;
    Ok(())
}

fn summary(upgrade: &Upgrade) -> String {
    let state = match upgrade.state {
        State::Running => "is running",
        State::Cancelling => "is being cancelled",
        State::Cancelled => "was cancelled",
        State::Stopped => &format!("has stopped: {}", upgrade.error),
        State::Complete => "is complete",
    };
    format!("upgrade to {} {state}", upgrade.version)
}

const fn state_name(state: StepState) -> &'static str {
    match state {
        StepState::Planned => "to upgrade",
        StepState::Staged => "staged",
        StepState::Switching => "switching",
        StepState::Upgraded => "upgraded",
        StepState::Failed => "failed",
        StepState::UpToDate => "up to date",
        StepState::Skipped => "skipped",
    }
}
