//! Runs restic between side copies and a repository. See `docs/internals/backups.md`.
//!
//! Invariant: the repository's secrets live only as long as the command.

use engine::copies::{Access, Copies, Error, Job, SideCopyRef};
use proto::backup::restic_command::Kind;
use proto::backup::{self as wire, Damage, Download, Forget, ResticCommand, Upload};
use proto::copy::progress::Phase;
use proto::copy::{Failure, outcome};
use proto::model::BackupSnapshot;
use restic::{Location, Repository, Settings, Storage, Version};

use super::{Answer, Commands, refusal};

/// restic's cache lies in the folder of a shadow, and is deleted with it.
const CACHE: &str = "restic-cache";

pub(super) async fn run(commands: &Commands, command: ResticCommand, job: &Job) -> Answer {
    let repository = command.repository.unwrap_or_default();
    match command.kind.ok_or_else(|| refusal("this node does not know the command: upgrade it"))? {
        Kind::Probe(_) => probe(repository).await,
        Kind::Init(_) => open(repository)?.init().await.map(|()| None).map_err(failure),
        Kind::Upload(command) => upload(commands.copies()?, open(repository)?, command, job).await,
        Kind::Download(command) => download(commands.copies()?, open(repository)?, command, job).await,
        Kind::Forget(command) => forget(open(repository)?, command).await,
    }
}

async fn probe(repository: wire::Repository) -> Answer {
    let checked = match repository.storage {
        Some(storage) => {
            storage.url.parse::<Location>().map_err(refusal)?.check_mounted(&repository.folder).await
        }
        None => Version::installed().await.map(drop),
    };
    checked.map(|()| None).map_err(failure)
}

async fn upload(copies: &Copies, repository: Repository, command: Upload, job: &Job) -> Answer {
    let shadow = copies.read(&SideCopyRef::try_from(command.copy.unwrap_or_default())?).await?;
    if shadow.generation() != command.generation {
        return Err(Failure { message: "the copy has changed before its upload".into(), is_transient: true });
    }

    let repository = repository.with_cache(&shadow.folder().join(CACHE));
    let tag = restic::backup_tag(&command.backup_id);
    let tags = [tag.as_str()];
    let on_progress = |progress| report(job, progress);
    let saving =
        Box::pin(repository.backup(shadow.folder(), &[Access::DATA, Access::META], &tags, &on_progress));
    let summary = until_superseded(&shadow, saving).await?.map_err(failure)?;

    Ok(Some(outcome::Kind::Uploaded(wire::Snapshot {
        id: summary.snapshot_id,
        taken_at: None,
        size_bytes: summary.size_bytes,
        files: summary.files,
        added_bytes: summary.added_bytes,
    })))
}

async fn download(copies: &Copies, repository: Repository, command: Download, job: &Job) -> Answer {
    let copy = SideCopyRef::try_from(command.copy.unwrap_or_default())?;
    let snapshot = BackupSnapshot::try_from(command.snapshot.unwrap_or_default()).map_err(refusal)?;
    if copies.read(&copy).await.is_ok_and(|earlier| earlier.generation() == command.generation) {
        return Ok(None);
    }

    let incoming = copies.fill(&copy, snapshot.size_bytes).await?;
    let on_progress = |progress| report(job, progress);
    let restoring = Box::pin(repository.restore(&snapshot.id, incoming.folder(), &on_progress));
    match until_superseded(&incoming, restoring).await? {
        Err(error) if error.is_damage() && command.reports_damage => {
            return Ok(Some(outcome::Kind::Damaged(Damage { message: error.to_string() })));
        }
        result => result.map_err(failure)?,
    }

    job.enter(Phase::Committing);
    incoming.seal(command.generation, snapshot.taken_at).await?;
    Ok(None)
}

async fn forget(repository: Repository, command: Forget) -> Answer {
    repository.forget_backups(&command.backup_ids).await.map(|()| None).map_err(failure)
}

pub(super) fn open(repository: wire::Repository) -> Result<Repository, Failure> {
    let wire::Storage { url, region, ca_pem, host_keys, bucket_lookup } =
        &repository.storage.unwrap_or_default();
    let storage =
        Storage::new(Settings { url, region, ca_pem, host_keys, bucket_lookup }, &repository.credentials)
            .map_err(refusal)?;
    Ok(Repository::with_password(storage, repository.folder, repository.name, repository.password))
}

pub(super) fn failure(error: restic::Error) -> Failure {
    Failure { message: error.to_string(), is_transient: error.is_transient() }
}

async fn until_superseded<T>(copy: &Access, work: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::select! {
        result = work => Ok(result),
        () = copy.superseded() => Err(Error::Cancelled.into()),
    }
}

fn report(job: &Job, restic: restic::Progress) {
    job.progress.send_modify(|progress| {
        progress.set_phase(Phase::Copying);
        progress.done_bytes = restic.done_bytes;
        progress.total_bytes = restic.total_bytes;
    });
}
