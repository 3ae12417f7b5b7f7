//! The options that select a Compose project.

use std::env;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use compose::{MAX_FILE_BYTES, Project, STANDARD_INPUT};
use folder_copy::{LocalTree, Metadata, Tree, names};
use proto::stack::ProjectName;

use super::{confinement, text_file};
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct ComposeFiles {
    /// Name of the stack [default: the key "name", or the name of the project's directory]
    #[arg(value_name = "STACK")]
    name: Option<String>,
    /// Compose file, or - for standard input; later files override earlier ones [default: compose.yaml and
    /// compose.override.yaml]
    #[arg(short, long, short_alias = 'f', alias = "file", value_name = "FILE", value_delimiter = ',')]
    compose_file: Vec<PathBuf>,
    /// File with variables for the Compose files [default: .env]
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Also use the services of this profile, or of all with "*"
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    profile: Vec<String>,
    /// Directory where relative paths start [default: the directory of the first file]
    #[arg(long, value_name = "DIR")]
    project_directory: Option<PathBuf>,
}

impl ComposeFiles {
    /// Prints the warnings.
    pub fn load(&self) -> Result<Project> {
        Ok(compose::load(&self.options()?, &LocalFiles, &mut |warning| warn(warning))?)
    }

    /// The name that the project has by itself. `None` unless an argument replaces it that may have meant a service.
    pub fn project_name(&self, project: &Project) -> Option<ProjectName> {
        project.root().at(&["services", self.name.as_ref()?])?;
        // Standard input can be read only once.
        let reads_stdin = self.compose_file.iter().any(|file| file == Path::new(STANDARD_INPUT));
        if reads_stdin {
            return None;
        }

        // A project in a folder such as `/` has no name of its own.
        let name =
            compose::name(&compose::Options { name: None, ..self.options().ok()? }, &LocalFiles).ok()?;
        Some(ProjectName { name: name.text, is_incidental: !name.is_chosen && !self.compose_file.is_empty() })
    }

    fn options(&self) -> Result<compose::Options> {
        Ok(compose::Options {
            files: self.compose_file.clone(),
            env_files: self.env_file.clone(),
            project_directory: self.project_directory.clone(),
            profiles: self.profile.clone(),
            name: self.name.clone(),
            ..options_of_process()?
        })
    }
}

/// Loads the project in `files`, or else the one in or above `directory`, with `service` even if its profiles are off.
pub fn load_with_service(
    files: &[PathBuf],
    directory: Option<&Path>,
    stack: &str,
    service: &str,
) -> Result<Project> {
    let options = compose::Options {
        files: files.to_vec(),
        project_directory: directory.map(Into::into),
        name: Some(stack.into()),
        service: Some(service.into()),
        ..options_of_process()?
    };
    Ok(compose::load(&options, &LocalFiles, &mut |warning| warn(warning))?)
}

/// Loads another project than the command's own, and prints its warnings.
pub fn load_file(file: &Path) -> Result<Project> {
    let options =
        compose::Options { files: vec![file.into()], name: Some("other".into()), ..options_of_process()? };
    Ok(compose::load(&options, &LocalFiles, &mut |warning| warn(warning))?)
}

/// Loads the project in or above the current directory, without its warnings.
pub fn load_quietly() -> Result<Project> {
    Ok(compose::load(&options_of_process()?, &LocalFiles, &mut |_| {})?)
}

/// Returns the name of the project in `files`, or else of the one in or above `directory`.
pub fn find_project_name(files: &[PathBuf], directory: Option<&Path>) -> Result<String> {
    let options = compose::Options {
        files: files.to_vec(),
        project_directory: directory.map(Into::into),
        ..options_of_process()?
    };
    Ok(compose::name(&options, &LocalFiles)?.text)
}

fn options_of_process() -> Result<compose::Options> {
    // A variable that is not UTF-8 counts as unset, which gives a warning where a file uses it.
    let environment = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Ok(compose::Options {
        working_directory: env::current_dir().context("cannot find the current directory")?,
        environment: environment.collect(),
        ..compose::Options::default()
    })
}

/// The files of this machine.
pub struct LocalFiles;

impl compose::Files for LocalFiles {
    fn read(&self, path: &Path) -> io::Result<String> {
        // A job's standard input is its connection.
        let file = if path == STANDARD_INPUT && !confinement::is_job() {
            Box::new(io::stdin())
        } else {
            self.open(path)?
        };
        let mut bytes = Vec::new();
        if file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)? > MAX_FILE_BYTES {
            return Err(io::Error::other(format!("it is larger than {} MiB", MAX_FILE_BYTES >> 20)));
        }
        text_file::decode(&bytes).map_err(io::Error::other)
    }

    fn decrypt(&self, file: &sops::Encrypted) -> io::Result<Vec<u8>> {
        confinement::decrypt(file)
    }
}

impl Tree for LocalFiles {
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        LocalTree.metadata(path)
    }

    fn entries(&self, folder: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
        LocalTree.entries(folder).map(names::portable).map_err(|error| confinement::explain(folder, error))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        LocalTree.open(path).map_err(|error| confinement::explain(path, error))
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        LocalTree.resolve(path)
    }

    fn tracked_files(&self, folder: &Path) -> Vec<PathBuf> {
        super::checkout::tracked_files(folder)
    }
}
