//! The property of the receiver: no stream makes it panic, or touch anything outside its side copy.

use std::fs;
use std::io::{self, Cursor, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use fuzz_target::Target;

use crate::entry::{Attributes, Kind};
use crate::frame::Frames;
use crate::path::TreePath;
use crate::protocol::{Change, Generation, Request, Revision, VERSION};
use crate::receive::{Mode, SideCopy, receive};
use crate::tree::blocks::Key;

pub const TARGETS: &[Target] = &[Target { name: "tree-changes", seeds, check }];

fn path(text: &str) -> TreePath {
    format!("/{text}").replace('/', "\0").into_bytes().try_into().expect("the path is valid")
}

/// A session that creates each kind of entry, and then makes one more change.
fn session(last: Change) -> Vec<u8> {
    let changes = [
        Change::Create(path("0"), Kind::Symlink(Vec::new())),
        Change::Create(path("1"), Kind::Symlink(b"file".into())),
        Change::Create(path("9"), Kind::Fifo),
        Change::Create(path("a"), Kind::Folder),
        Change::Create(path("a/file"), Kind::File),
        Change::Resize(100),
        Change::Write { offset: 10 },
        Change::PunchHole { offset: 0, length: 12 },
        Change::Create(path("Z"), Kind::HardLink(path("a/file"))),
        last,
    ];
    let generation = Generation { id: "1".into(), taken_at: SystemTime::UNIX_EPOCH };

    let mut requests = vec![Request::CheckSpace { growth: vec![1] }, Request::Begin { copy: 0 }];
    requests.extend(changes.map(Request::Change));
    requests.extend([Request::End(Revision(1)), Request::Commit(generation)]);
    postcard::to_extend(&requests, Vec::new()).expect("requests can be encoded")
}

fn seeds() -> Vec<Vec<u8>> {
    let xattrs = [(b"trusted.a".into(), b"b".into())].into();
    let attributes = Attributes { owner: 7, mode: 0o4777, xattrs, ..Attributes::default() };
    let changes = [
        Change::Open(path("Z")),
        Change::Finish(path("1"), attributes),
        Change::Remove(path("0")),
        Change::Create(path("1"), Kind::File),
        Change::Create(path("b"), Kind::HardLink(path("1"))),
    ];
    changes.map(session).into()
}

/// The input is read both as a stream and as a list of requests, since no mutation would get past a checksum.
fn check(input: &[u8]) -> Option<()> {
    let _ = Frames::stream(Playback(input)).read::<Request>();
    let requests = postcard::from_bytes(input).ok()?;

    let folder = tempfile::tempdir_in("/dev/shm").expect("a folder can be created");
    let outside = folder.path().join("outside");
    fs::create_dir(&outside)
        .and_then(|()| fs::write(outside.join("file"), ""))
        .expect("a file can be created");
    let observe = || [fingerprint(&outside), fingerprint(&outside.join("file"))];
    let before = observe();

    let stream = encode(requests, &outside)?;
    let modes = [Mode::InPlace, Mode::Journalled, Mode::KeepingHistory { now: SystemTime::UNIX_EPOCH }];
    let outcomes = modes.map(|mode| {
        let copy = SideCopy::open(&folder.path().join("copy"))?;
        receive(Playback(&stream), vec![copy], mode, &())
    });
    assert_eq!(observe(), before);
    outcomes.iter().all(Result::is_ok).then_some(())
}

/// Points all symlinks into `outside`, and all devices at no driver, so that even a bug harms nothing else.
fn encode(requests: Vec<Request>, outside: &Path) -> Option<Vec<u8>> {
    let mut stream = Cursor::new(Vec::new());
    let mut frames = Frames::stream(&mut stream);
    let start = [
        Request::Hello { version: VERSION, copies: 1 },
        Request::Scan { copy: 0, key: Key::random().into() },
    ];

    for mut request in start.into_iter().chain(requests) {
        match &mut request {
            Request::Change(Change::Create(_, Kind::Symlink(target))) => {
                let inside = if target.is_empty() { "." } else { "file" };
                *target = outside.join(inside).into_os_string().into_encoded_bytes();
            }
            Request::Change(Change::Create(_, Kind::CharacterDevice(device) | Kind::BlockDevice(device))) => {
                *device = 0;
            }
            _ => {}
        }
        frames.write(&request, b"data").ok()?;
    }
    frames.flush().ok()?;
    Some(stream.into_inner())
}

fn fingerprint(path: &Path) -> impl Eq + std::fmt::Debug + use<> {
    let found = path.symlink_metadata().expect("the entry still exists");
    (found.len(), found.mode(), found.uid(), found.nlink(), found.mtime(), found.ctime_nsec())
}

/// A stream that ignores the replies.
struct Playback<'a>(&'a [u8]);

impl Read for Playback<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Playback<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }

    #[test]
    fn changes_through_symlinks_and_special_files_are_refused() {
        for change in [
            Change::Open(path("1")),
            Change::Open(path("9")),
            Change::Open(path("0/file")),
            Change::Remove(path("0/file")),
            Change::Create(path("0/new"), Kind::File),
            Change::Create(path("b"), Kind::HardLink(path("0/file"))),
            Change::Finish(path("0/file"), Attributes::default()),
            Change::Create(TreePath::ROOT, Kind::Symlink(Vec::new())),
            Change::Remove(TreePath::ROOT),
        ] {
            assert_eq!(check(&session(change.clone())), None, "{change:?}");
        }
    }
}
