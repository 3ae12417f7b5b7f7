//! `stack convert-labels`, which needs no swarm.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use compose::{Files, Project};
use regex::{Captures, Regex};
use serde_json::Value;
use translate::traefik::{self, Setup};

use crate::client::engine_api::{EngineApi, is_not_found};
use crate::input::compose_files::{self, ComposeFiles, LocalFiles};
use crate::output::warning::{note, warn};

const HOW_TO_KEEP: &str = "merge these routes into the Compose file, or into compose.override.yaml if you deploy without -c \
                           and COMPOSE_FILE: a deploy that does not read them removes them";

#[derive(Debug, Args)]
pub struct ConvertLabels {
    #[command(flatten)]
    files: ComposeFiles,
    /// File with entry points or shared middlewares: another Compose file, or Traefik's configuration in YAML, or a
    /// directory of such files
    #[arg(long, value_name = "FILE")]
    traefik: Vec<PathBuf>,
    /// Docker socket whose images supply the ports that no label names, such as /var/run/docker.sock
    #[arg(long, value_name = "SOCKET")]
    from: Option<String>,
    /// Do without this middleware and all that it protects, such as a plugin; repeatable
    #[arg(long, value_name = "NAME")]
    skip_middleware: Vec<String>,
}

impl ConvertLabels {
    pub async fn run(self) -> Result<()> {
        let project = self.files.load()?;
        let mut setup = Setup::default();
        self.traefik.iter().try_for_each(|path| add_path(&mut setup, path))?;
        self.skip_middleware.iter().for_each(|name| setup.skip_middleware(name));
        setup.add_project(&project);
        let knows_entry_points = setup.knows_entry_points();

        if let Some(socket) = &self.from {
            add_images(&mut setup, &project, &EngineApi::of_docker(socket)?).await?;
        }

        let conversions = traefik::convert(&project, setup);
        ensure!(!conversions.is_empty(), "nothing to convert: Traefik serves no service that lacks routes");
        io::stdout().write_all(traefik::override_file(&conversions).as_bytes())?;

        for (service, conversion) in &conversions {
            conversion.notes.iter().for_each(|text| note(format_args!("{service}: {text}")));
            conversion.left_out.iter().for_each(|reason| warn(format_args!("{service}: left out: {reason}")));
        }
        traefik::common_differences(&conversions).into_iter().for_each(note);
        if !knows_entry_points {
            warn(
                "Traefik's entry points may add protections that the labels do not show: name their file with --traefik",
            );
        }

        if conversions.values().any(|conversion| !conversion.routes.is_empty()) {
            note(HOW_TO_KEEP);
        }

        let complete = conversions.values().filter(|conversion| conversion.left_out.is_empty()).count();
        let summary = format!("converted {complete} of {} services", conversions.len());
        ensure!(complete == conversions.len(), "{summary}: write the other routes by hand");
        note(summary);
        Ok(())
    }
}

async fn add_images(setup: &mut Setup, project: &Project, docker: &EngineApi) -> Result<()> {
    for (key, service) in project.root().entries("services") {
        let Some(name) = service.text_of("image") else { continue };

        match docker.get(&["images", name, "json"]).json::<Value>().await {
            Ok(image) => {
                let ports = image["Config"]["ExposedPorts"].as_object().into_iter().flatten();
                setup.add_image(name, ports.map(|(port, _)| port.clone()).collect());
            }
            Err(error) if is_not_found(&error) => {
                note(format_args!("{key}: the image {name} supplies no port until you pull it"));
            }
            Err(error) => return Err(error).with_context(|| format!("cannot inspect the image {name}")),
        }
    }
    Ok(())
}

fn add_path(setup: &mut Setup, path: &Path) -> Result<()> {
    if !path.is_dir() {
        return add_file(setup, path);
    }

    let entries = fs::read_dir(path).with_context(|| format!("--traefik {}", path.display()))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|it| it == "yml" || it == "yaml" || it == "toml"));
    files.sort();

    ensure!(!files.is_empty(), "--traefik {}: the directory contains no YAML file", path.display());
    files.iter().try_for_each(|file| add_file(setup, file))
}

fn add_file(setup: &mut Setup, path: &Path) -> Result<()> {
    let name = path.display();
    ensure!(
        path.extension().is_none_or(|it| !it.eq_ignore_ascii_case("toml")),
        "--traefik {name}: convert this file to YAML first"
    );

    let values = compose::load_flat(path, &Templates)?;
    ensure!(
        !values.contains_key(""),
        "--traefik {name}: expected a Compose file, or Traefik's configuration in YAML"
    );

    if values.keys().any(|key| key.starts_with("services.") || key == "include") {
        setup.add_project(&compose_files::load_file(path)?);
    } else {
        setup.add_file(values);
    }
    Ok(())
}

/// Traefik's files, in which `{{ env "NAME" }}` stands for an environment variable.
struct Templates;

impl Files for Templates {
    fn read(&self, path: &Path) -> io::Result<String> {
        let variable = |name: &str| {
            env::var(name).unwrap_or_else(|_| {
                warn(format_args!("{}: the variable {name} is not set, so it is empty", path.display()));
                String::new()
            })
        };
        Ok(expand(&LocalFiles.read(path)?, variable))
    }
}

fn expand(text: &str, variable: impl Fn(&str) -> String) -> String {
    let call = Regex::new(r#"\{\{\s*env\s+["`](\w+)["`]\s*\}\}"#).expect("the expression is valid");
    call.replace_all(text, |found: &Captures<'_>| variable(&found[1])).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_variables_in_a_template_are_expanded() {
        let text = r#"url: "http://{{env "AUTH"}}/{{ .Name }}""#;
        assert_eq!(expand(text, str::to_lowercase), r#"url: "http://auth/{{ .Name }}""#);
    }
}
