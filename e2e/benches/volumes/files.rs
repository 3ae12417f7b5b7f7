//! Fills a volume with files that cannot be compressed.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

const PAGE_BYTES: usize = 4096;
const FILES_PER_FOLDER: usize = 1000;
const WRITABLE: &str = "the volume is writable";

fn random_bytes(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    let source = File::open("/dev/urandom");
    source.and_then(|source| source.read_exact_at(&mut bytes, 0)).expect("the kernel has random bytes");
    bytes
}

pub fn large(folder: &Path, mib: usize) {
    let file = File::create(folder.join("large")).expect(WRITABLE);
    for number in 0..mib as u64 {
        file.write_all_at(&random_bytes(1 << 20), number << 20).expect(WRITABLE);
    }
}

/// Rewrites every hundredth page of the large file. No two share a block, which is the worst case.
pub fn change_one_percent(folder: &Path) {
    let file = File::options().write(true).open(folder.join("large")).expect(WRITABLE);
    let length = file.metadata().expect("the file is open").len();
    for offset in (0..length).step_by(100 * PAGE_BYTES) {
        file.write_all_at(&random_bytes(PAGE_BYTES), offset).expect(WRITABLE);
    }
}

/// Each file has up to one page.
pub fn small(folder: &Path, count: usize) {
    for number in 0..count {
        let parent = folder.join((number / FILES_PER_FOLDER).to_string());
        fs::create_dir_all(&parent).expect(WRITABLE);
        fs::write(parent.join(number.to_string()), random_bytes(1 + number % PAGE_BYTES)).expect(WRITABLE);
    }
}

/// All files are in one folder, which takes the most memory to list.
pub fn empty(folder: &Path, count: usize) {
    for number in 0..count {
        File::create(folder.join(format!("{number:032}"))).expect(WRITABLE);
    }
}
