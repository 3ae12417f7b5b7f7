//! Hears of each commit through a named pipe, which no copy and no power cut touches.

use std::cell::Cell;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use e2e::{run, wait};
use nix::fcntl::OFlag;

pub const DATABASES: [&str; 3] = ["postgres", "mariadb", "sqlite"];
/// A failover and the recovery of three databases must fit into it, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(180);
/// These many commits include two checkpoints.
const SOME_COMMITS: u64 = 7;

/// The reports of one database.
#[derive(Clone, Copy, Debug, Default)]
pub struct Book {
    starts: u32,
    /// The rows that it had at its last start.
    pub found: u64,
    pub committed: u64,
    /// The committed rows that were missing at its starts.
    pub lost: u64,
}

pub struct Witness {
    pipe: File,
    books: Cell<[Book; 3]>,
}

impl Witness {
    pub fn listen(path: &Path) -> Self {
        run("mkfifo", &["--mode=666", &path.display().to_string()]).ok();
        let pipe = File::options().read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path);
        Self { pipe: pipe.unwrap(), books: Cell::default() }
    }

    /// Panics if a database has found damage, or if two of its tasks write at once.
    pub fn books(&self) -> [Book; 3] {
        let mut lines = Vec::new();
        assert_eq!((&self.pipe).read_to_end(&mut lines).unwrap_err().kind(), ErrorKind::WouldBlock);

        let mut books = self.books.get();
        for line in String::from_utf8_lossy(&lines).lines() {
            let [name, event, rows] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
            let book = &mut books[DATABASES.iter().position(|known| *known == name).unwrap()];
            let rows: u64 = rows.parse().unwrap();

            if event == "found" {
                book.starts += 1;
                book.found = rows;
                book.lost += book.committed.saturating_sub(rows);
            } else {
                assert_eq!(rows, book.committed + 1, "{name} has a second writer");
            }
            book.committed = rows;
        }
        self.books.set(books);
        books
    }

    /// Waits until each database has started again, has checked itself, and commits.
    pub fn wait_for_restart(&self, before: &[Book; 3]) -> [Book; 3] {
        self.wait_for("all databases to start", before, |before, now| now.starts > before.starts);
        self.wait_for_commits()
    }

    pub fn wait_for_commits(&self) -> [Book; 3] {
        self.wait_for("commits", &self.books(), |before, now| {
            now.committed >= before.committed + SOME_COMMITS
        })
    }

    fn wait_for(&self, what: &str, before: &[Book; 3], holds: fn(&Book, &Book) -> bool) -> [Book; 3] {
        wait(what, PATIENCE, || {
            let now = self.books();
            let is_reached = before.iter().zip(&now).all(|(before, now)| holds(before, now));
            if is_reached { Ok(now) } else { Err(format!("{DATABASES:?} went from {before:?} to {now:?}")) }
        })
    }
}
