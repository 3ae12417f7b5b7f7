//! Reads the Dockerfile of a context.

use std::path::Path;

use super::BuildError;
use crate::image::name::{Name, repository_of, short_name};

/// BuildKit refuses larger files.
const MAX_BYTES: u64 = 16 << 20;

/// An empty `name` means the default, in either spelling.
pub async fn read(context: &Path, name: &str) -> Result<String, BuildError> {
    let names =
        if ["", "Dockerfile"].contains(&name) { vec!["Dockerfile", "dockerfile"] } else { vec![name] };
    let root = context.canonicalize().unwrap_or_else(|_| context.to_owned());
    for name in &names {
        let Ok(path) = root.join(name.trim_start_matches('/')).canonicalize() else { continue };
        if path.starts_with(&root)
            && path.metadata().is_ok_and(|file| file.len() <= MAX_BYTES)
            && let Ok(bytes) = tokio::fs::read(path).await
        {
            let text = String::from_utf8_lossy(&bytes).into_owned();
            let is_empty = text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'));
            return if is_empty { Err(BuildError::EmptyDockerfile((*name).to_owned())) } else { Ok(text) };
        }
    }
    Err(BuildError::NoDockerfile(names[0].to_owned()))
}

/// The name under which BuildKit looks for a replacement of an image: the short one, without `:latest`.
pub fn context_name(image: &str) -> Option<String> {
    let (full, version) = (Name::parse(image).ok()?.full(), &image[repository_of(image).len()..]);
    Some(format!("{}{}", short_name(repository_of(&full)), if version == ":latest" { "" } else { version }))
}

/// The ends of lines make no difference.
#[cfg(any(test, feature = "fuzzing"))]
pub const DOCKERFILES: fuzz_target::Target = fuzz_target::Target {
    name: "dockerfiles",
    seeds: || {
        fuzz_target::texts(&[
            "ARG A=web\nFROM ${A:-b}:1 AS c\nCOPY --from=d \\\n /a /b\nRUN --mount=from=c true",
        ])
    },
    check: |input| {
        let text = str::from_utf8(input).ok()?;
        let parse = |text: &str| dockerfile::Dockerfile::parse(text, &dockerfile::Variables::new());
        assert_eq!(parse(text).images(), parse(&text.replace('\n', "\r\n")).images());
        Some(())
    },
};
