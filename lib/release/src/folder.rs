//! A release on disk. It may lack files that its index lists, since people download only what they need.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::digest::Digest;
use crate::index::{File, Index, IndexError};
use crate::key::{InvalidKey, Key};
use crate::signature::{Signature, SignatureError};
use crate::{INDEX, KEY, SIGNATURE};

type Decoder = fn(&[u8]) -> Result<String, String>;

pub struct Folder {
    path: PathBuf,
    index: Index,
    index_text: String,
    signature: Option<Signature>,
    claimed_key: Option<Key>,
}

#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error("{path} does not exist: name the folder of a release")]
    Missing { path: PathBuf },
    #[error("{path} is not a folder: name the release's folder, which contains {INDEX} and the packages")]
    NotAFolder { path: PathBuf },
    #[error("{path} is not the folder of a release: it contains no {INDEX}")]
    NoIndex { path: PathBuf },
    #[error("cannot read {path}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path} is not the index of a release")]
    Index { path: PathBuf, source: IndexError },
    #[error(transparent)]
    Signature(#[from] SignatureError),
    #[error("cannot use {path}")]
    Key { path: PathBuf, source: InvalidKey },
    #[error("{path} does not match its checksum in {INDEX}, so it is damaged or was changed: get it again")]
    Damaged { path: PathBuf },
}

impl Folder {
    /// Reads only the index, its signature and its key, whose bytes `decode` turns into text. It trusts none of them.
    pub fn open(folder: &Path, decode: Decoder) -> Result<Self, FolderError> {
        let path = folder.join(INDEX);
        let bytes = read_start(&path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound if folder.exists() => FolderError::NoIndex { path: folder.into() },
            io::ErrorKind::NotFound => FolderError::Missing { path: folder.into() },
            io::ErrorKind::NotADirectory => FolderError::NotAFolder { path: folder.into() },
            _ => FolderError::Read { path: path.clone(), source },
        })?;

        let (index, index_text) =
            parse_index(&bytes, decode).map_err(|source| FolderError::Index { path, source })?;

        let signature =
            read_optional(&folder.join(SIGNATURE), decode)?.map(|text| text.parse()).transpose()?;
        let path = folder.join(KEY);
        let claimed_key = read_optional(&path, decode)?.map(|text| text.parse()).transpose();
        let claimed_key = claimed_key.map_err(|source| FolderError::Key { path, source })?;

        Ok(Self { path: folder.to_owned(), index, index_text, signature, claimed_key })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn index(&self) -> &Index {
        &self.index
    }

    /// The text that the signature covers.
    pub fn index_text(&self) -> &str {
        &self.index_text
    }

    pub fn signature(&self) -> Option<&Signature> {
        self.signature.as_ref()
    }

    /// Whoever can change the release can also replace this key.
    pub fn claimed_key(&self) -> Option<&Key> {
        self.claimed_key.as_ref()
    }

    /// Compares `file` with its checksum, and returns its path. Blocks while it reads the whole file.
    pub fn verify(&self, file: &File) -> Result<PathBuf, FolderError> {
        let path = self.path.join(&file.name);
        match fs::File::open(&path).and_then(Digest::of_reader) {
            Ok(digest) if digest == file.digest => Ok(path),
            Ok(_) => Err(FolderError::Damaged { path }),
            Err(source) => Err(FolderError::Read { path, source }),
        }
    }
}

/// Reads enough to tell that a file is too large.
fn read_start(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(Index::MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A file that is no text counts as empty, which its parser refuses.
fn read_optional(path: &Path, decode: Decoder) -> Result<Option<String>, FolderError> {
    match read_start(path) {
        Ok(bytes) => Ok(Some(decode(&bytes).unwrap_or_default())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(FolderError::Read { path: path.into(), source }),
    }
}

fn parse_index(bytes: &[u8], decode: Decoder) -> Result<(Index, String), IndexError> {
    if bytes.len() > Index::MAX_BYTES {
        return Err(IndexError::TooLarge);
    }
    let text = decode(bytes).map_err(IndexError::Encoding)?;
    Ok((text.parse()?, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(folder: &Path) -> Result<Folder, FolderError> {
        Folder::open(folder, |bytes| Ok(String::from_utf8_lossy(bytes).into()))
    }

    #[test]
    fn a_wrong_path_is_explained() {
        let file = tempfile::NamedTempFile::new().unwrap();

        assert!(matches!(open(file.path()), Err(FolderError::NotAFolder { .. })));
        assert!(matches!(open(&file.path().with_extension("gone")), Err(FolderError::Missing { .. })));
    }

    #[test]
    fn missing_and_damaged_files_are_told_apart() {
        let directory = tempfile::tempdir().unwrap();
        let name = "swarmd-0.4.0-linux-arm64.rpm";
        let path = directory.path().join(name);
        assert!(matches!(open(directory.path()), Err(FolderError::NoIndex { .. })));

        // The digest of "abc", from FIPS 180-2.
        let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        fs::write(directory.path().join(INDEX), format!("{digest}  {name}\n")).unwrap();
        let folder = open(directory.path()).unwrap();
        let file = folder.index().file(name).unwrap();
        assert!(matches!(folder.verify(file), Err(FolderError::Read { .. })));

        fs::write(&path, "ab").unwrap();
        assert!(matches!(folder.verify(file), Err(FolderError::Damaged { .. })));

        fs::write(&path, "abc").unwrap();
        assert_eq!(folder.verify(file).unwrap(), path);
    }
}
