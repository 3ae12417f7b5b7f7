//! Reads a project's files, passes on warnings, and limits the size of the project.
//!
//! Invariant: whatever can multiply its input is charged to one budget. That covers aliases, variables, port ranges,
//! `extends`, and files that are read more than once.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::Path;

use proto::model::Sensitive;
use sops::Encrypted;

use crate::diagnostic::{Diagnostic, Place, Result};
use crate::placeholders::Hidden;

pub const MAX_FILE_BYTES: usize = 4 << 20;
const MAX_PROJECT_BYTES: usize = 128 << 20;
/// The fixed cost of reading a file, so that empty files cannot be included endlessly.
const FILE_BYTES: usize = 4096;
const DECRYPTION_BYTES: usize = 128 << 10;
const MAX_WARNINGS: usize = 1000;
/// The limit for the nesting of values, of `${…}`, and of `include` and `extends`.
pub(crate) const MAX_DEPTH: usize = 64;

pub trait Files {
    /// Returns the text of a file, with `\n` as its line ends. The path is absolute, or [`STANDARD_INPUT`](crate::STANDARD_INPUT).
    /// A file of more than [`MAX_FILE_BYTES`] must be refused.
    fn read(&self, path: &Path) -> io::Result<String>;

    /// Returns the cleartext of a file that SOPS has encrypted.
    fn decrypt(&self, _file: &Encrypted) -> io::Result<Vec<u8>> {
        Err(io::Error::other("it is encrypted with SOPS"))
    }
}

/// Files in memory, by their paths.
impl<Text: AsRef<str>> Files for BTreeMap<&str, Text> {
    fn read(&self, path: &Path) -> io::Result<String> {
        let text = path.to_str().and_then(|path| self.get(path));
        text.map(|text| text.as_ref().into()).ok_or_else(|| ErrorKind::NotFound.into())
    }
}

pub(crate) type Contents = BTreeMap<(&'static str, String), String>;

pub(crate) struct File {
    pub text: String,
    pub place: Place,
}

pub(crate) struct Reader<'a> {
    files: &'a dyn Files,
    working_directory: &'a Path,
    warn: &'a mut dyn FnMut(&Diagnostic),
    warned: HashSet<Diagnostic>,
    used_bytes: usize,
    /// The values of the secrets and configs that come from variables, by section and key. They stay out of the tree, which is
    /// printed.
    pub contents: Contents,
    pub hidden: Hidden,
    /// Set while a decrypted file is parsed, whose text no warning may quote.
    pub is_in_cleartext: bool,
}

impl<'a> Reader<'a> {
    pub fn new(
        files: &'a dyn Files,
        working_directory: &'a Path,
        warn: &'a mut dyn FnMut(&Diagnostic),
    ) -> Self {
        Self {
            files,
            working_directory,
            warn,
            warned: HashSet::new(),
            used_bytes: 0,
            contents: Contents::new(),
            hidden: Hidden::default(),
            is_in_cleartext: false,
        }
    }

    /// `named_at` is the key that names the file, if there is one.
    pub fn read(&mut self, path: &Path, named_at: Option<&Place>) -> Result<File> {
        let text = self.files.read(path);
        self.accept(text, path, named_at)
    }

    /// A directory counts as missing, since Python's virtual environments are often called `.env`.
    pub fn read_optional(&mut self, path: &Path, named_at: Option<&Place>) -> Result<Option<File>> {
        match self.files.read(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => Ok(None),
            text => self.accept(text, path, named_at).map(Some),
        }
    }

    fn accept(&mut self, text: io::Result<String>, path: &Path, named_at: Option<&Place>) -> Result<File> {
        let place = Place::file(self.name(path));
        let text = text.map_err(|error| {
            let message = format!("cannot read {place}: {error}");
            named_at.map_or_else(|| Diagnostic(message.clone()), |key| key.says(&message))
        })?;
        self.charge(FILE_BYTES + text.len(), named_at.unwrap_or(&place))?;
        Ok(File { text, place })
    }

    pub fn decrypt(&mut self, file: &Encrypted, place: &Place) -> Result<File> {
        // Each decryption starts a program.
        self.charge(DECRYPTION_BYTES, place)?;

        let cleartext = Sensitive::new(self.files.decrypt(file).map_err(|error| place.says(error))?);
        let text = text_encoding::decode(cleartext.expose()).map_err(|reason| place.says(reason))?;
        Ok(File { text, place: place.clone() })
    }

    /// The name of a file in messages.
    pub fn name(&self, path: &Path) -> String {
        let relative = path.strip_prefix(self.working_directory).ok();
        relative.filter(|relative| *relative != Path::new("")).unwrap_or(path).display().to_string()
    }

    pub fn warn(&mut self, place: &Place, message: impl Display) {
        if self.warned.len() > MAX_WARNINGS {
            return;
        }
        let warning = if self.is_in_cleartext {
            place.says("its encrypted value names a variable that is not set; if it has a $, put it in single quotes")
        } else {
            place.says(message)
        };
        if self.warned.insert(warning.clone()) {
            let is_last = self.warned.len() > MAX_WARNINGS;
            (self.warn)(&if is_last { Diagnostic("further warnings are not shown".into()) } else { warning });
        }
    }

    pub fn charge(&mut self, bytes: usize, place: &Place) -> Result<()> {
        self.used_bytes += bytes;
        if self.used_bytes <= MAX_PROJECT_BYTES {
            return Ok(());
        }
        Err(place.says(format!(
            "the project is too large: with its aliases, variables and included files expanded, it exceeds {} MiB",
            MAX_PROJECT_BYTES >> 20
        )))
    }
}
