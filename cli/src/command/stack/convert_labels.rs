//! `stack convert-labels`, which needs no swarm.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use compose::Project;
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
    /// File with entry points or shared middlewares: another Compose file, or Traefik's configuration in YAML
    #[arg(long, value_name = "FILE")]
    traefik: Vec<PathBuf>,
    /// Docker socket whose images supply the ports that no label names, such as /var/run/docker.sock
    #[arg(long, value_name = "SOCKET")]
    from: Option<String>,
}

impl ConvertLabels {
    pub async fn run(self) -> Result<()> {
        let project = self.files.load()?;
        let mut setup = Setup::default();
        self.traefik.iter().try_for_each(|file| add_file(&mut setup, file))?;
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

fn add_file(setup: &mut Setup, path: &Path) -> Result<()> {
    let name = path.display();
    ensure!(
        path.extension().is_none_or(|it| !it.eq_ignore_ascii_case("toml")),
        "--traefik {name}: convert this file to YAML first"
    );

    let values = compose::load_flat(path, &LocalFiles)?;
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
