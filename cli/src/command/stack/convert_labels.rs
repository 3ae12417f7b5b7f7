//! `stack convert-labels`, which needs no daemon.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use translate::traefik::{self, Setup};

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
}

impl ConvertLabels {
    pub fn run(self) -> Result<()> {
        let project = self.files.load()?;
        let mut setup = Setup::default();
        self.traefik.iter().try_for_each(|file| add_file(&mut setup, file))?;
        setup.add_project(&project);
        let knows_entry_points = setup.knows_entry_points();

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
