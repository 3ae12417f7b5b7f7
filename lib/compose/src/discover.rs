//! Finds a project's files, variables, profiles and name, from the options and from Compose's own variables.

use std::path::{Path, PathBuf};

use crate::diagnostic::{Diagnostic, Result};
use crate::env_file::Syntax;
use crate::interpolate::{self, Variables};
use crate::node::Node;
use crate::paths::{self, Scope};
use crate::reader::{File, Reader};
use crate::{env_file, scalar, yaml};

/// The name of a Compose file that stands for standard input.
pub const STANDARD_INPUT: &str = "-";

/// In the order of preference.
const FILE_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

#[derive(Clone, Default)]
pub struct Options {
    /// An absolute path, from which the other paths start.
    pub working_directory: PathBuf,
    /// The process's environment, which takes precedence over `.env`.
    pub environment: Variables,
    /// Default: `COMPOSE_FILE`, or the nearest `compose.yaml` and its override file.
    pub files: Vec<PathBuf>,
    /// Default: `COMPOSE_ENV_FILES`, or `.env`.
    pub env_files: Vec<PathBuf>,
    /// The base directory of relative paths in the files. Default: the directory of the first file.
    pub project_directory: Option<PathBuf>,
    /// Default: `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// A service that is enabled whatever its profiles are, as with `docker compose run SERVICE`.
    pub service: Option<String>,
    /// Default: `COMPOSE_PROJECT_NAME`, the key `name`, or the name of the project's directory.
    pub name: Option<String>,
    /// The search for `compose.yaml` does not go on in the directories above.
    pub stays_in_directory: bool,
}

pub(crate) struct Found {
    /// The list is never empty.
    pub documents: Vec<Node>,
    pub scope: Scope,
    pub name: String,
    /// The project names itself. Otherwise `name` is that of its directory.
    pub is_name_chosen: bool,
    pub profiles: Vec<String>,
}

pub(crate) fn discover(reader: &mut Reader<'_>, options: &Options) -> Result<Found> {
    let mut variables = options.environment.clone();
    variables.entry("PWD".into()).or_insert_with(|| options.working_directory.to_string_lossy().into());
    // The variables can name files in another directory, which may have a `.env` of its own.
    let first_directory = options.directory(options.files.iter());
    let has_named_files = options.read_named_variables(reader, &mut variables)?;
    if !has_named_files {
        read_dot_env(reader, &first_directory, &mut variables)?;
    }
    let files = options.read_files(reader, &first_directory, &variables)?;
    let directory = options.directory(files.iter().map(|(path, _)| path));
    if !has_named_files && directory != first_directory {
        read_dot_env(reader, &directory, &mut variables)?;
    }

    let mut documents = Vec::new();
    for (_, file) in &files {
        documents.extend(yaml::documents(reader, file)?);
    }
    if documents.is_empty() {
        return Err(files[0].1.place.says("the file is empty"));
    }
    let name = options.name(reader, &documents, &directory, &variables)?;
    let is_name_chosen = variables.get(NAME_VARIABLE).is_some_and(|name| !name.is_empty())
        || documents.iter().any(|document| document.text_of("name").is_some());
    variables.insert(NAME_VARIABLE.into(), name.clone());
    let profiles = match &options.profiles[..] {
        [] => list(&variables, "COMPOSE_PROFILES", ","),
        profiles => profiles.to_vec(),
    };
    Ok(Found { documents, scope: Scope { directory, variables }, name, is_name_chosen, profiles })
}

impl Options {
    fn absolute(&self, path: &Path) -> PathBuf {
        if path == STANDARD_INPUT { path.into() } else { paths::clean(&self.working_directory.join(path)) }
    }

    fn directory<'a>(&self, mut files: impl Iterator<Item = &'a PathBuf>) -> PathBuf {
        match (&self.project_directory, files.find(|file| *file != Path::new(STANDARD_INPUT))) {
            (Some(directory), _) => paths::clean(&self.working_directory.join(directory)),
            (None, Some(file)) => paths::directory_of(&self.absolute(file)),
            (None, None) => self.working_directory.clone(),
        }
    }

    /// Reads the files that replace `.env`. Returns whether there are any.
    fn read_named_variables(&self, reader: &mut Reader<'_>, variables: &mut Variables) -> Result<bool> {
        let paths = match &self.env_files[..] {
            [] => list(variables, "COMPOSE_ENV_FILES", ",").into_iter().map(PathBuf::from).collect(),
            paths => paths.to_vec(),
        };
        let files =
            paths.iter().map(|path| reader.read(&self.absolute(path), None)).collect::<Result<Vec<_>>>()?;
        add_variables(reader, &files, variables)?;
        Ok(!files.is_empty())
    }

    /// Returns at least one file.
    fn read_files(
        &self,
        reader: &mut Reader<'_>,
        start: &Path,
        variables: &Variables,
    ) -> Result<Vec<(PathBuf, File)>> {
        let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|separator| !separator.is_empty());
        let named = match &self.files[..] {
            [] => Vec::from_iter(
                list(variables, "COMPOSE_FILE", separator.map_or(":", String::as_str))
                    .into_iter()
                    .map(PathBuf::from),
            ),
            files => files.to_vec(),
        };
        if !named.is_empty() {
            let paths = named.iter().map(|path| self.absolute(path));
            return paths.map(|path| reader.read(&path, None).map(|file| (path, file))).collect();
        }
        let (levels, above) =
            if self.stays_in_directory { (1, "") } else { (usize::MAX, " or in a directory above it") };
        for directory in start.ancestors().take(levels) {
            if let Some(file) = first_of(reader, directory, FILE_NAMES)? {
                return Ok([file].into_iter().chain(first_of(reader, directory, OVERRIDE_NAMES)?).collect());
            }
        }
        Err(Diagnostic(format!("there is no compose.yaml in {}{above}", start.display())))
    }

    fn name(
        &self,
        reader: &mut Reader<'_>,
        documents: &[Node],
        directory: &Path,
        variables: &Variables,
    ) -> Result<String> {
        if let Some(name) =
            self.name.as_ref().or(variables.get(NAME_VARIABLE)).filter(|name| !name.is_empty())
        {
            // Compose refuses capitals, but the stacks of Docker's client may have them.
            return match simplified(name) == name.to_ascii_lowercase() {
                true => Ok(name.clone()),
                false => Err(Diagnostic(format!(
                    "{name:?} is not a valid project name: use letters, digits, hyphens and underscores, and start with a letter or digit"
                ))),
            };
        }
        let written = match documents
            .iter()
            .rev()
            .find_map(|document| document.get("name").zip(document.text_of("name")))
        {
            Some((node, name)) => interpolate::text(reader, name, &[variables], &node.place)?,
            None => String::new(),
        };
        let mut names =
            [written, directory.file_name().unwrap_or_default().to_string_lossy().into()].into_iter();
        names.find_map(|name| Some(simplified(&name)).filter(|name| !name.is_empty())).ok_or_else(|| {
            Diagnostic(format!(
                "no project name can be made from {}: set the key \"name\"",
                directory.display()
            ))
        })
    }
}

fn simplified(name: &str) -> String {
    let kept = name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-', "");
    kept.trim_start_matches(['_', '-']).into()
}

fn list(variables: &Variables, name: &str, separator: &str) -> Vec<String> {
    let items = variables.get(name).map_or("", String::as_str).split(separator).map(str::trim);
    items.filter(|item| !item.is_empty()).map(String::from).collect()
}

fn first_of(reader: &mut Reader<'_>, directory: &Path, names: [&str; 4]) -> Result<Option<(PathBuf, File)>> {
    let mut first: Option<(PathBuf, File)> = None;
    for path in names.map(|name| directory.join(name)) {
        match (reader.read_optional(&path, None)?, &first) {
            (Some(file), Some((_, first))) => {
                reader
                    .warn(&file.place, format_args!("this file is not used, because {} exists", first.place));
            }
            (Some(file), None) => first = Some((path, file)),
            (None, _) => {}
        }
    }
    Ok(first)
}

pub(crate) fn read_dot_env(
    reader: &mut Reader<'_>,
    directory: &Path,
    variables: &mut Variables,
) -> Result<()> {
    let disabled = variables.get("COMPOSE_DISABLE_ENV_FILE");
    if disabled.is_some_and(|value| value == "1" || scalar::boolean(value) == Ok(true)) {
        return Ok(());
    }
    let file = reader.read_optional(&directory.join(".env"), None)?;
    add_variables(reader, file.as_slice(), variables)
}

/// A later file takes precedence over an earlier one, and `variables` over all of them.
pub(crate) fn add_variables(
    reader: &mut Reader<'_>,
    files: &[File],
    variables: &mut Variables,
) -> Result<()> {
    let mut added = Variables::new();
    files
        .iter()
        .try_for_each(|file| env_file::read(reader, file, Syntax::Dotenv, &[variables], &mut added))?;
    added.append(variables);
    *variables = added;
    Ok(())
}
