//! Reads a swarm's state from the storage of its backups, before there is a swarm that could do so.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use clap::Args;
use futures_util::{Stream, stream};
use prost::Message as _;
use proto::backup::Catalog;
use proto::backup::verification::Verdict;
use proto::local::{InspectSnapshotRequest, InspectSnapshotResponse, RestoreSnapshotRequest};
use proto::model::{Backup, BackupId};
use proto::recovery::{SavedVolume, UseStorageRequest};
use proto::units::rounded_bytes;
use restic::{
    CATALOG_FILE, CATALOG_TAG_PREFIX, RecoveryKey, Repository, STATE_FILE, STATE_TAG, SWARM_REPOSITORY,
    Settings, Storage,
};

use crate::client::{Answer as _, Client, resolve};
use crate::command::backup::storage::{StorageFlags, read_recovery_key};
use crate::input::text_file;
use crate::output::format::aligned_table;
use crate::output::stdout;
use crate::output::warning::warn;
use crate::units;

const MAX_CREDENTIALS_BYTES: u64 = 64 << 10;
const PART_BYTES: usize = 256 << 10;

#[derive(Debug, Args)]
pub struct Bucket {
    /// File with the recovery key of the backup target; - is standard input
    #[arg(long, visible_alias = "key-file", value_name = "FILE")]
    recovery_key_file: PathBuf,
    /// File with the S3 keys or the SSH key, as in the target's secret
    #[arg(long, value_name = "FILE")]
    credentials_file: Option<PathBuf>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Recover the swarm as it was at this backup [default: the newest]
    #[arg(long, value_name = "ID")]
    pub backup: Option<String>,
    /// The storage, as for "backup target add"
    url: String,
}

pub struct SavedState {
    pub access: UseStorageRequest,
    repository: Repository,
    key: RecoveryKey,
    /// A snapshot, sealed with the key.
    file: Vec<u8>,
    /// The backups that have a state, the newest first.
    backups: Vec<SavedBackup>,
}

struct SavedBackup {
    id: String,
    snapshot: restic::Snapshot,
}

impl Bucket {
    pub async fn download(&self) -> Result<SavedState> {
        let key: RecoveryKey = read_recovery_key(&self.recovery_key_file).await?.parse()?;
        let (storage, access) = self.connect().await?;
        let repository = Repository::open(storage, &key, SWARM_REPOSITORY);

        let snapshots = repository.snapshots().await?;
        let backups = Vec::from_iter(snapshots.into_iter().filter_map(SavedBackup::of));
        let wanted = self.backup.as_deref().unwrap_or_default();
        let backup =
            backups.iter().find(|backup| backup.id.starts_with(wanted)).with_context(|| match wanted {
                "" => "the storage has no finished backup with this recovery key".to_owned(),
                id => format!("the storage has no backup {id}: --dry-run without --backup lists them"),
            })?;

        let file = repository.dump(&backup.snapshot.id, STATE_FILE).await.with_context(|| {
            let others = Vec::from_iter(backups.iter().take(5).map(|backup| backup.id.as_str())).join(", ");
            format!("cannot read backup {} (for --backup, the newest ones are {others})", backup.id)
        })?;
        Ok(SavedState { access, repository, key, file, backups })
    }

    async fn connect(&self) -> Result<(Storage, UseStorageRequest)> {
        let mut given = self.storage.storage(self.url.clone())?;
        let credentials = match &self.credentials_file {
            Some(path) => text_file::read_at_most(path, MAX_CREDENTIALS_BYTES)?.into_bytes(),
            None => Vec::new(),
        };

        let settings = Settings {
            url: &given.url,
            region: &given.region,
            ca_pem: &given.ca_pem,
            host_keys: &given.host_keys,
            bucket_lookup: &given.bucket_lookup,
        };
        let mut storage =
            Storage::new(settings, &credentials).context("check the URL and --credentials-file")?;
        given.host_keys = storage.pin_host_keys().await?;
        Ok((storage, UseStorageRequest { storage: Some(given), credentials }))
    }
}

impl SavedBackup {
    fn of(snapshot: restic::Snapshot) -> Option<Self> {
        let id = snapshot.tags.iter().find_map(|tag| tag.strip_prefix(&restic::backup_tag("")))?.to_owned();
        snapshot.has_tag(STATE_TAG).then_some(Self { id, snapshot })
    }
}

impl SavedState {
    pub async fn inspect(&self, client: &Client) -> Result<InspectSnapshotResponse> {
        let first = InspectSnapshotRequest { passphrase: self.key.expose().into(), data: Vec::new() };
        let requests =
            self.requests(first, |data| InspectSnapshotRequest { data, passphrase: String::new() });
        client.node().inspect_snapshot(requests).await.answer()
    }

    pub async fn restore(&self, client: &Client, settings: RestoreSnapshotRequest) -> Result<()> {
        let first = RestoreSnapshotRequest { passphrase: self.key.expose().into(), ..settings };
        let requests = self.requests(first, |data| RestoreSnapshotRequest { data, ..Default::default() });
        client.node().restore_snapshot(requests).await.answer().map(drop)
    }

    fn requests<T>(&self, first: T, next: fn(Vec<u8>) -> T) -> impl Stream<Item = T> + use<T> {
        let parts = self.file.chunks(PART_BYTES).map(|part| next(part.to_vec()));
        stream::iter(Vec::from_iter([first].into_iter().chain(parts)))
    }

    /// Reads the verdicts from the newest catalog, since a backup is verified after its state was saved.
    async fn verdicts(&self) -> Result<BTreeMap<String, Verdict>> {
        let snapshots = self.repository.snapshots().await?;
        let newest =
            snapshots.iter().find(|it| it.tags.iter().any(|tag| tag.starts_with(CATALOG_TAG_PREFIX)));
        let file = self.repository.dump(&newest.context("there is no catalog")?.id, CATALOG_FILE).await?;

        let backups: Vec<Backup> = resolve::model(Catalog::decode_length_delimited(&*file)?.backups)?;
        Ok(backups
            .into_iter()
            .filter_map(|it| Some((it.id.short().into(), it.verification?.verdict)))
            .collect())
    }

    pub async fn print(&self, snapshot: InspectSnapshotResponse) -> Result<()> {
        let contents = snapshot.contents.unwrap_or_default();
        let verdicts = self.verdicts().await.unwrap_or_else(|error| {
            warn(format_args!("cannot read the results of verifications: {error}"));
            BTreeMap::new()
        });
        for (id, _) in verdicts.iter().filter(|(_, verdict)| **verdict == Verdict::Failed) {
            if contents.volumes.iter().any(|volume| volume.backup_id == *id) {
                warn(format_args!(
                    "backup {id} has failed its verification, so a recovery prefers an older one"
                ));
            }
        }

        try_println!("Cluster ID: {}", snapshot.cluster_id)?;
        try_println!("Saved: {}", age(snapshot.taken_at))?;
        try_println!("Services: {}", snapshot.services)?;
        for (title, mut names) in
            [("Stacks", contents.stacks), ("Nodes", contents.nodes), ("Images", contents.images)]
        {
            names.sort();
            try_println!("{title}: {}", names.join(", "))?;
        }

        print_table(
            &["VOLUME", "NODE", "BACKUP", "SAVED", "SIZE"],
            contents.volumes.into_iter().map(volume_row),
        )?;
        let backups = self.backups.iter().map(|SavedBackup { id, snapshot }| {
            let verdict =
                verdicts.get(BackupId::from(id.as_str()).short()).map_or("", |verdict| verdict.name());
            vec![id.clone(), age(Some(snapshot.time)), verdict.into()]
        });
        print_table(&["BACKUP", "SAVED", "VERIFIED"], backups)
    }
}

fn volume_row(volume: SavedVolume) -> Vec<String> {
    let SavedVolume { name, node, backup_id, taken_at, size_bytes } = volume;
    if backup_id.is_empty() {
        return vec![name, node, "none".into()];
    }
    vec![name, node, backup_id, age(taken_at), rounded_bytes(size_bytes as f32)]
}

pub fn age(time: Option<impl TryInto<SystemTime>>) -> String {
    let time = time.and_then(|time| time.try_into().ok());
    time.map(|time| units::ago(time, SystemTime::now())).unwrap_or_default()
}

fn print_table(titles: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Result<()> {
    let table = aligned_table(titles.iter().map(ToString::to_string), rows);
    Ok(stdout::write_lines(&format!("\n{}", table.trim_fmt()))?)
}
