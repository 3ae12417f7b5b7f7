//! Reads Compose files as Docker Compose does, and knows nothing about swarms. See `docs/internals/stacks.md`.
//!
//! The files become a tree of nodes, each of which remembers where it was written. The table in `schema` says which keys
//! exist, and how their values are converted, merged and printed.
//!
//! ```text
//! discover      finds the files, the variables and the project's name
//! combine       for each document: yaml → interpolate → normalize → include → extends → merge
//! complete      adds defaults, and reads the services' `env_file`
//! profiles      selects services, and the objects that they use
//! consistency   checks what refers to what
//! secrets       takes out the variables that come from encrypted files
//! output        prints the project
//! ```
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! let files = BTreeMap::from([
//!     ("/shop/compose.yaml", "services: {web: {image: 'nginx:${TAG}', ports: ['8080:80']}}"),
//!     ("/shop/.env", "TAG=1.27"),
//! ]);
//! let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };
//! let project = compose::load(&options, &files, &mut |warning| eprintln!("{warning}"))?.to_json();
//! assert_eq!(project["services"]["web"]["image"], "nginx:1.27");
//! assert_eq!(project["services"]["web"]["ports"][0]["published"], "8080");
//! assert_eq!(project["networks"]["default"]["name"], "shop_default");
//! # Ok::<(), compose::Diagnostic>(())
//! ```

mod combine;
mod command;
mod complete;
mod consistency;
mod diagnostic;
mod discover;
mod env_file;
mod flat;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod interpolate;
mod keys;
mod merge;
mod node;
mod normalize;
mod output;
mod paths;
mod placeholders;
mod profiles;
mod reader;
mod references;
mod scalar;
mod schema;
mod secrets;
mod short_forms;
mod yaml;

pub use diagnostic::{Diagnostic, suggestion};
pub use discover::{Options, STANDARD_INPUT};
pub use flat::load_flat;
pub use keys::{Extension, all_keys, extensions, used_keys};
pub use merge::SECTION;
pub use node::Node;
pub use output::Project;
pub use reader::{Files, MAX_FILE_BYTES};

/// Reads a project. `warn` gets each warning once, even if an error follows.
pub fn load(
    options: &Options,
    files: &dyn Files,
    warn: &mut dyn FnMut(&Diagnostic),
) -> Result<Project, Diagnostic> {
    let mut reader = reader::Reader::new(files, &options.working_directory, warn);
    let found = discover::discover(&mut reader, options)?;
    let mut project = combine::combine(&mut reader, found.documents, &found.scope)?;
    complete::add_implied(&mut project, &found.name)?;
    let disabled = profiles::select(&mut project, &found.profiles, options.service.as_deref());
    consistency::check(&project, &disabled)?;
    let inactive = profiles::remove_unused(&mut project, disabled);
    complete::read_variable_files(&mut reader, &mut project, &found.scope.variables)?;
    let secret_variables = secrets::collect(&mut reader, &project)?;

    let is_name_chosen = found.is_name_chosen || options.name.is_some();
    Ok(Project::new(
        project,
        found.scope.directory,
        is_name_chosen,
        reader.contents,
        secret_variables,
        inactive,
    ))
}

/// The name of a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub text: String,
    /// It comes from the key `name` or from `COMPOSE_PROJECT_NAME`, and not from the project's directory.
    pub is_chosen: bool,
}

/// Finds only the name of a project, so it works even if the services lack a variable or a file.
pub fn name(options: &Options, files: &dyn Files) -> Result<Name, Diagnostic> {
    let ignore_warning = &mut |_: &Diagnostic| {};
    let mut reader = reader::Reader::new(files, &options.working_directory, ignore_warning);
    let found = discover::discover(&mut reader, options)?;
    Ok(Name { text: found.name, is_chosen: found.is_name_chosen })
}
