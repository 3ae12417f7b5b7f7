//! Reads the data of a secret or config, byte for byte.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use proto::model::{DataKind, Sensitive};

use crate::output::warning::{note, warn};

/// The path `-` is standard input.
pub fn read(kind: DataKind, path: &Path) -> Result<Arc<Sensitive<Vec<u8>>>> {
    if path != Path::new("-") {
        let name = path.display().to_string();
        let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
        return read_limited(kind, &name, file);
    }
    if io::stdin().is_terminal() {
        note(format_args!(
            "Type the {}, and end with Ctrl-D twice. A newline at the end would be a part of it.",
            kind.name()
        ));
    }
    read_limited(kind, "standard input", io::stdin())
}

pub fn warn_of_line_break(kind: DataKind, data: &[u8]) {
    if kind.has_stray_line_break(data) {
        warn(
            "the secret ends with a line break, which tasks get too: to leave it out, use printf %s instead of echo",
        );
    }
}

fn read_limited(kind: DataKind, name: &str, input: impl Read) -> Result<Arc<Sensitive<Vec<u8>>>> {
    let (limit, what) = (kind.max_bytes(), kind.name());
    // A buffer that grows would leave copies behind.
    let mut data = Vec::with_capacity(limit + 1);
    let read = input.take(limit as u64 + 1).read_to_end(&mut data);
    let data = Sensitive::new(data);
    let length = read.with_context(|| format!("cannot read {name}"))?;
    ensure!(length > 0, "{name} is empty: a {what} needs at least one byte");
    ensure!(
        length <= limit,
        "{name} is too large: a {what} can have at most {}",
        proto::units::bytes(limit as u64)
    );
    Ok(Arc::new(data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_unchanged() {
        let bytes = b"\xef\xbb\xbfpw\0\xff\r\n";
        assert_eq!(read_limited(DataKind::Secret, "file", &bytes[..]).unwrap().expose(), bytes);
    }

    #[test]
    fn endless_and_empty_input_is_refused() {
        let error =
            |input: Box<dyn Read>| read_limited(DataKind::Secret, "file", input).unwrap_err().to_string();
        assert_eq!(error(Box::new(io::repeat(1))), "file is too large: a secret can have at most 500 KiB");
        assert_eq!(error(Box::new(io::empty())), "file is empty: a secret needs at least one byte");
        assert!(read_limited(DataKind::Config, "file", io::repeat(1).take(1000 << 10)).is_ok());
    }
}
