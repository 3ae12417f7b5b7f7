//! Carries out a verification. For one sandbox after the other:
//!
//! 1. Name the sandbox in the operation, and create its networks and scratch volumes.
//! 2. Restore the backup's volumes into these.
//! 3. Start clones of the services, and watch them until each has a finding.
//!
//! Then the verdict is recorded in the backup. Each attempt starts again with the first stack, in a new sandbox.
//!
//! Nothing here cleans up. A sandbox is swept away as soon as the operation no longer names it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use proto::backup::verification::Verdict;
use proto::copy::command::Kind;
use proto::copy::{Activate, Activation, LiveData};
use proto::model::{Backup, OperationKind, TaskId, Verification, Verify};
use proto::printable;
use proto::wire::logs_server::Logs as _;
use proto::wire::{LogSelector, LogSubscriptionOptions, SubscribeLogsRequest};
use raft_store::{Transaction, UpdateError};
use tokio::time::{Instant, sleep};

use super::clones::Scratch;
use super::judge::{self, Finding, FindingKind, Observer};
use super::originals;
use super::sandbox::{self, Member, SCRATCH_EPOCH, Sandbox};
use crate::error::Error;
use crate::features::copies::backups::repositories::Locks;
use crate::features::copies::backups::restoring::{self, DownloadError};
use crate::features::copies::backups::{catalog, records};
use crate::features::copies::operations::attempt::Attempt;
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::operations::failure::Failure;
use crate::infra::nodes::logbroker::Logs;
use crate::rules::availability::accepts_tasks;

const POLL_PERIOD: Duration = Duration::from_millis(200);
const LOG_LINES: u8 = 10;
const LOG_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_LINE_BYTES: usize = 300;
const MAX_MESSAGE_BYTES: usize = 2000;

pub struct Verifier<'a> {
    pub attempt: &'a Attempt<'a>,
    pub verify: &'a Verify,
    pub locks: &'a Locks,
    pub logs: &'a Logs,
}

impl Verifier<'_> {
    pub async fn run(self) -> Result<(), Failure> {
        let id = &self.verify.backup;
        let backup = self.attempt.view().backups().get(id).cloned();
        let backup = backup.ok_or_else(|| Error::not_found("backup", id))?;
        if let Some(loss) = backup.losses().next() {
            return Err(Failure::Permanent(format!("backup {} is lost: {loss}", id.short())));
        }
        let shares = sandbox::split(&self.attempt.view(), &backup);

        let mut findings = Vec::new();
        let mut output = String::new();
        for (stack, parts) in shares {
            let node = self.verify.node.as_ref();
            let sandbox = Sandbox::plan(&self.attempt.view(), &backup, stack.as_deref(), &parts, node)?;
            sandbox.check(self.trial())?;
            findings.extend(self.substitutes(&sandbox, &backup));
            let found = Box::pin(self.examine(sandbox)).await?;

            if let Some(task) = found.iter().find_map(|it| it.task.as_ref()).filter(|_| output.is_empty()) {
                output = self.last_lines(task).await;
            }
            findings.extend(found);
        }
        self.conclude(&backup, findings, &output).await
    }

    fn trial(&self) -> Transaction {
        Transaction::trial_on(self.attempt.view(), self.attempt.store.clock().now())
    }

    fn substitutes(&self, sandbox: &Sandbox, backup: &Backup) -> Vec<Finding> {
        let view = self.attempt.view();
        let members = sandbox.members();
        let texts = members.iter().flat_map(|it| originals::substitutes(&view, &it.spec, backup.started_at));
        BTreeSet::from_iter(texts).into_iter().map(|text| Finding::new(FindingKind::Remark, text)).collect()
    }

    async fn examine(&self, mut sandbox: Sandbox) -> Result<Vec<Finding>, Failure> {
        let verify = Verify { sandbox: Some(sandbox.id.clone()), ..self.verify.clone() };
        self.attempt.save_kind(OperationKind::Verify(verify)).await?;
        self.save(&|tx| sandbox.create(tx)).await?;

        let mut restored = BTreeMap::new();
        for scratch in &mut sandbox.scratches {
            match self.restore(scratch).await {
                Err(DownloadError::Damaged(reason)) => {
                    let text = format!("volume {} cannot be restored: {reason}", scratch.part.volume);
                    return Ok(vec![Finding::new(FindingKind::Failure, text)]);
                }
                Err(DownloadError::Other(failure)) => return Err(failure),
                Ok(()) => {}
            }
            restored.insert(scratch.name.clone(), self.measure(scratch).await?);
        }

        self.attempt.announce("waiting for the services");
        let members = sandbox.members();
        for member in &members {
            self.save(&|tx| member.start(tx)).await?;
        }

        let mut findings = Vec::new();
        for (member, finding) in self.watch(&sandbox, &members).await? {
            findings.push(judge::weigh(finding, member, &restored));
        }
        for scratch in &sandbox.scratches {
            let volume = &scratch.part.volume;
            findings.extend(judge::growth(volume, &restored[&scratch.name], &self.measure(scratch).await?));

            if members.iter().all(|member| !member.volumes.contains(&scratch.name)) {
                let text = format!("volume {volume} can be restored, but no service runs on it");
                findings.push(Finding::new(FindingKind::Remark, text));
            }
        }
        Ok(findings)
    }

    /// Commits a write that may be refused.
    async fn save(
        &self,
        write: &(dyn Fn(&mut Transaction) -> Result<(), Error> + Sync),
    ) -> Result<(), Failure> {
        write(&mut self.trial())?;
        // If it fails only now, the objects that are missing make a later step fail.
        self.attempt.commit(|tx| _ = write(tx)).await.map_err(|error| match error {
            UpdateError::Violated(rule) => Failure::Permanent(format!("cannot set up the sandbox: {rule}")),
            error => error.into(),
        })
    }

    async fn restore(&self, scratch: &mut Scratch) -> Result<(), DownloadError> {
        let copies = sandbox::copies_of(scratch);
        let sources = BTreeMap::from([(scratch.name.clone(), scratch.part.volume.clone())]);
        let generation =
            restoring::download(self.attempt, self.locks, &self.verify.backup, &sources, &copies).await?;

        let inspected = self.attempt.link.inspect(&scratch.node, &copies.volumes).await?;
        scratch.is_file = inspected.side_copies.iter().any(|copy| copy.is_file);

        let copy = copies.refs(&self.attempt.view()).pop();
        let volumes = vec![Activation { copy, generation, epoch: SCRATCH_EPOCH, ..Activation::default() }];
        self.attempt.link.call(&scratch.node, Kind::Activate(Activate { volumes })).await?;
        Ok(())
    }

    async fn measure(&self, scratch: &Scratch) -> Result<LiveData, Failure> {
        let mut inspected =
            self.attempt.link.measure(&scratch.node, std::slice::from_ref(&scratch.name)).await?;
        let removed =
            || Failure::Transient(format!("the scratch volume for {} is gone", scratch.part.volume));
        inspected.volumes.pop().filter(|data| data.exists).ok_or_else(removed)
    }

    /// Returns a finding for each member with data, or the findings up to the first failure.
    async fn watch<'s>(
        &self,
        sandbox: &Sandbox,
        members: &'s [Member],
    ) -> Result<Vec<(&'s Member, Finding)>, Failure> {
        let deadline = Instant::now() + self.verify.timeout;
        let too_slow = format!("is not healthy after {}", proto::units::duration(self.verify.timeout));
        let with_data = members.iter().filter(|member| !member.volumes.is_empty());

        let mut observers = Vec::from_iter(with_data.map(Observer::new));
        let mut findings = Vec::<(_, Finding)>::new();
        while !observers.is_empty() && findings.iter().all(|(_, it)| it.kind < FindingKind::Obstacle) {
            sleep(POLL_PERIOD).await;
            self.check_nodes(sandbox)?;

            let view = self.attempt.view();
            let now = self.attempt.store.clock().now();
            observers.retain_mut(|observer| {
                let finding = match observer.observe(&view, members, now) {
                    Some(finding) => finding,
                    None if Instant::now() >= deadline => observer.give_up(&view, &too_slow),
                    None => return true,
                };
                findings.push((observer.member, finding));
                false
            });
        }
        Ok(findings)
    }

    /// The loss of a node must not count against the backup.
    fn check_nodes(&self, sandbox: &Sandbox) -> Result<(), Failure> {
        let view = self.attempt.view();
        let mut nodes = sandbox.scratches.iter().map(|scratch| &scratch.node);
        match nodes.find(|id| view.node(id).is_none_or(|node| !accepts_tasks(&view, node))) {
            Some(id) => Err(Failure::Transient(format!("node {} takes no tasks", node_name(&view, id)))),
            None => Ok(()),
        }
    }

    /// Each line begins with a line break. The output is only a hint, so a failure to read it is ignored.
    async fn last_lines(&self, task: &TaskId) -> String {
        let request = SubscribeLogsRequest {
            selector: Some(LogSelector { task_ids: vec![task.to_string()], ..LogSelector::default() }),
            options: Some(LogSubscriptionOptions {
                tail: -1 - i64::from(LOG_LINES),
                ..LogSubscriptionOptions::default()
            }),
        };
        let Ok(response) = self.logs.subscribe_logs(tonic::Request::new(request)).await else {
            return String::new();
        };

        let lines = response.into_inner().flat_map(|batch| stream::iter(batch.unwrap_or_default().messages));
        let lines = lines.take(LOG_LINES.into()).take_until(sleep(LOG_TIMEOUT)).map(|line| {
            let text = String::from_utf8_lossy(&line.data);
            format!("\n  {}", printable::abridged_to(&printable::line(text.trim_end()), MAX_LINE_BYTES))
        });
        lines.boxed().collect().await
    }

    async fn conclude(
        &self,
        backup: &Backup,
        mut findings: Vec<Finding>,
        output: &str,
    ) -> Result<(), Failure> {
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.kind));
        let texts = Vec::from_iter(findings.iter().map(|finding| finding.text.as_str()));
        let message = if texts.is_empty() { "it has no volumes".into() } else { texts.join("; ") };
        let message = printable::abridged_to(&message, MAX_MESSAGE_BYTES).into_owned();

        let failure = Failure::Permanent(format!("{message}{output}"));
        let Some(verdict) = judge::verdict(&findings) else { return Err(failure) };
        let record = |tx: &mut Transaction| {
            let verification = Some(Verification { at: tx.now(), verdict, message: message.clone() });
            records::edit(tx, &self.verify.backup, |backup| backup.verification = verification);
        };
        self.attempt.save(record).await?;
        if verdict == Verdict::Failed {
            tracing::warn!(backup = %backup.id, reason = message, "a backup has failed its verification, so others are preferred");
        }

        // A recovery must know which backups to avoid, and their states were saved before any verification.
        if let Err(error) = Box::pin(catalog::refresh(self.attempt.store, self.locks, &backup.target)).await {
            tracing::warn!(%error, "the target learns of this verification only with the next backup");
        }

        let result = match verdict {
            Verdict::Passed => "has passed",
            Verdict::Unchecked => "can be restored, but nothing has checked its data",
            Verdict::Failed => return Err(failure),
        };
        self.attempt.finish(&format!("Backup {} {result}: {message}.", backup.id.short()), |_| ()).await
    }
}
