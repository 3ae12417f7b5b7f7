//! Answers a manager's questions about volumes, host paths and images.

use std::cell::LazyCell;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use folder_copy::{Delivery, Index};
use proto::volume::holding::Storage;
use proto::volume::{Holding, Question, Report, Survey};
use proto::with_causes;

use super::docker::{Docker, PROJECT_LABEL};
use super::{Disk, paths};
use crate::blocking::blocking;
use crate::runtime::MountKind;
use crate::volume::{self, Volume, measure};

/// The time that one survey spends on sizes. A deploy waits for it.
const MEASURING_TIME: Duration = Duration::from_millis(500);
/// The most files that an answer names.
const MAX_FILES: usize = 100;

/// The containers of users that run, each once for everything that it may write to.
#[derive(Default)]
struct Writers {
    by_volume: Vec<(String, String)>,
    by_path: Vec<(String, PathBuf)>,
}

impl Disk {
    pub async fn survey(&self, mut survey: Survey) -> Report {
        let missing_images = self.missing_images(&survey.images).await;
        let mut report = Report { missing_images, ..Report::default() };
        if survey.take_inventory {
            match self.inventory(&survey).await {
                Ok(inventory) => report.inventory = inventory,
                Err(error) => {
                    tracing::warn!(error = with_causes(&error), "cannot list the volumes of a stack");
                }
            }
        }
        // Only a stack's plan needs the sizes.
        for item in report.inventory.iter().filter(|_| !survey.project.is_empty()) {
            survey.volumes.entry(item.name.clone()).or_default();
        }

        let (removals, questions): (Vec<_>, Vec<_>) =
            survey.volumes.into_iter().partition(|(_, it)| it.remove);
        for (name, _) in removals {
            let outcome = self.remove(&name).await;
            report.volumes.insert(name, outcome.unwrap_or_else(failure));
        }

        let names = Vec::from_iter(questions.iter().map(|(name, _)| name.clone()));
        let inspected = self.volumes.inspect_all(&names).await;
        let mut found = Vec::new();
        for ((name, question), volume) in questions.into_iter().zip(inspected) {
            match or_absent(volume) {
                Ok(volume) => found.push((name, volume, question)),
                Err(error) => _ = report.volumes.insert(name, failure(error)),
            }
        }

        let mut writers = self.writers(&survey.project);
        blocking(move || {
            let docker = LazyCell::new(Docker::find);
            let deadline = survey.measure.then(|| Instant::now() + MEASURING_TIME);
            for (name, volume, question) in found {
                let mut holding = volume.map(|it| of_volume(&it, &question, deadline)).unwrap_or_default();
                holding.is_in_docker = !holding.exists && docker.has_volume(&name);
                holding.writers = writers.of_volume(&name);
                report.volumes.insert(name, holding);
            }

            if !survey.paths.is_empty() && !survey.project.is_empty() {
                writers.by_path.extend(docker.writers(&survey.project));
            }
            for path in survey.paths {
                let holding =
                    Holding { writers: writers.of_path(&path), ..of_path(Path::new(&path), deadline) };
                report.paths.insert(path, holding);
            }
            report
        })
        .await
    }

    /// Names none if the images cannot be listed.
    async fn missing_images(&self, names: &[String]) -> Vec<String> {
        let Some(images) = &self.images else { return Vec::new() };
        let Ok(found) = images.ids(names.iter().map(String::as_str).collect()).await else {
            return Vec::new();
        };
        names.iter().filter(|name| !found.contains_key(name.as_str())).cloned().collect()
    }

    /// The copy of a project's file stays if a task has written to it, and the answer names the file as a conflict.
    async fn remove(&self, name: &str) -> Result<Holding, volume::Error> {
        let Some(volume) = or_absent(self.volumes.inspect(name).await)? else {
            return Ok(Holding::default());
        };
        let mut holding = Holding { exists: true, ..Holding::default() };
        match blocking(move || delivery_to(&volume.mountpoint).changed()).await {
            Ok(changed) if changed.is_empty() => self.volumes.remove(name).await?,
            Ok(changed) => holding.conflicts = named(&changed),
            Err(error) => holding.error = format!("cannot read the project's files in it: {error}"),
        }
        Ok(holding)
    }

    fn writers(&self, project: &str) -> Writers {
        let mut writers = Writers::default();
        let containers = Vec::from_iter(self.containers.iter().flat_map(|containers| containers.list()));
        for container in containers.iter().filter(|it| it.state.status.is_active()) {
            let config = &container.spec.config;
            let is_of_project = config.labels.get(PROJECT_LABEL).is_some_and(|own| own == project);
            for mount in config.mounts.iter().filter(|mount| !mount.read_only) {
                let writer = container.name.trim_start_matches('/').to_owned();
                match &mount.kind {
                    MountKind::Volume { name: Some(name), .. } => {
                        writers.by_volume.push((writer, name.clone()));
                    }
                    MountKind::Bind { source, .. } if is_of_project => {
                        writers.by_path.push((writer, source.clone()));
                    }
                    _ => {}
                }
            }
        }
        writers
    }
}

impl Writers {
    fn of_volume(&self, name: &str) -> Vec<String> {
        self.by_volume.iter().filter(|(_, volume)| volume == name).map(|(writer, _)| writer.clone()).collect()
    }

    fn of_path(&self, path: &str) -> Vec<String> {
        let overlapping =
            self.by_path.iter().filter(|(_, own)| own.starts_with(path) || Path::new(path).starts_with(own));
        let mut writers = Vec::from_iter(overlapping.map(|(writer, _)| writer.clone()));
        writers.dedup();
        writers
    }
}

fn or_absent(inspected: Result<Volume, volume::Error>) -> Result<Option<Volume>, volume::Error> {
    match inspected {
        Err(volume::Error::NotFound { .. }) => Ok(None),
        found => found.map(Some),
    }
}

fn failure(error: volume::Error) -> Holding {
    Holding { error: with_causes(&error), ..Holding::default() }
}

fn delivery_to(files: &Path) -> Delivery<'_> {
    Delivery { files, state: files.parent().unwrap_or(files) }
}

fn named(paths: &[PathBuf]) -> Vec<String> {
    paths.iter().take(MAX_FILES).map(|path| path.display().to_string()).collect()
}

fn of_volume(volume: &Volume, question: &Question, deadline: Option<Instant>) -> Holding {
    if volume.has_plugin() || !volume.options.is_empty() {
        let storage = if volume.is_global { Storage::Shared } else { Storage::Disk };
        return Holding { exists: true, storage: storage.into(), ..Holding::default() };
    }
    let files = &volume.mountpoint;
    let mut holding = Holding {
        exists: files.exists(),
        is_empty: paths::is_empty(files),
        project_file: delivery_to(files).single_file().unwrap_or_default().display().to_string(),
        size: deadline.map(|deadline| measure(files, Some(deadline))),
        ..Holding::default()
    };

    if holding.exists
        && let Err(error) = compare(&delivery_to(files), question, &mut holding)
    {
        holding.error = format!("cannot compare the files of volume {}: {error}", volume.name);
    }
    holding
}

/// Answers the questions about the project's files in a volume.
fn compare(delivery: &Delivery<'_>, question: &Question, holding: &mut Holding) -> io::Result<()> {
    let new = (!question.index.is_empty()).then(|| Index::decode(&question.index)).transpose()?;
    if question.find_written {
        holding.written = named(&delivery.written(&new.unwrap_or_default())?);
    } else if let Some(new) = new {
        let preview = delivery.preview(new)?;
        holding.conflicts = named(&preview.conflicts);
        holding.dropped = named(&preview.dropped);
        holding.kept = named(&preview.kept);
        holding.retained = named(&preview.retained);
    }
    Ok(())
}

fn of_path(path: &Path, deadline: Option<Instant>) -> Holding {
    let Some(storage) = paths::locate(path) else {
        return Holding { storage: paths::storage(path).into(), ..Holding::default() };
    };
    let is_own = storage == Storage::Disk;
    Holding {
        exists: true,
        storage: storage.into(),
        is_empty: is_own && paths::is_empty(path),
        size: deadline.filter(|_| is_own).map(|deadline| measure(path, Some(deadline))),
        ..Holding::default()
    }
}
