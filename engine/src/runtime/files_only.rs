//! Shows a path of the node to a container without its sockets, pipes and devices.
//!
//! Those work even through a read-only bind mount. The kernel finds a socket or a pipe by its inode, and an overlay
//! has inodes of its own. So the container gets a folder as the lower layer of an overlay, which also covers the
//! sockets that appear later.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use nix::fcntl::OFlag;
use nix::mount::{MsFlags, mount};

use super::host_mounts::remove_mount_point;
use super::spec::BindMount;
use super::volumes::{bind, path_of};
use crate::Error;

/// Mounts `source` on a new entry of `mounts`, the container's directory of host mounts. Returns `None` if the source
/// is itself a socket, a pipe or a device.
pub(super) fn provide(
    source: &Path,
    target: &Path,
    mounts: &Path,
    index: usize,
) -> Result<Option<BindMount>, Error> {
    // Whatever replaces the path from now on, the container gets the file that was examined.
    let opened = File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(source);
    let opened = opened.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::BindSource(source.into()),
        _ => Error::io("open", source)(error),
    })?;
    let metadata = opened.metadata().map_err(Error::io("open", source))?;

    let place = mounts.join(format!("files-{index}"));
    remove_mount_point(&place)?;
    let mounted = if metadata.is_dir() {
        overlay(&opened, &mounts.join("empty"), &place)
    } else if metadata.is_file() {
        bind(&opened, &place)
    } else {
        return Ok(None);
    };

    mounted.map_err(|error| {
        let reason = format!("cannot show {} without its sockets: {error}", source.display());
        Error::config("bind source", reason)
    })?;
    Ok(Some(BindMount::new(place, target.into(), true)))
}

/// An overlay without an upper layer is read-only, and needs two lower ones.
fn overlay(folder: &File, empty: &Path, place: &Path) -> io::Result<()> {
    fs::create_dir_all(empty)?;
    fs::create_dir(place)?;

    // The paths of descriptors contain none of the characters that separate options.
    let empty = File::open(empty)?;
    let layers = format!("lowerdir={}:{}", path_of(folder).display(), path_of(&empty).display());
    let flags = MsFlags::MS_RDONLY | MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    Ok(mount(Some("overlay"), place, Some("overlay"), flags, Some(layers.as_str()))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixListener, UnixStream};

    use nix::errno::Errno;
    use nix::sys::stat::Mode;

    use super::*;

    /// Opening a pipe for writing succeeds only while somebody reads it.
    fn open_pipe(path: &Path, writes: bool) -> io::Result<File> {
        File::options().read(!writes).write(writes).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)
    }

    #[test]
    fn files_can_be_read_and_nothing_else_answers() {
        let root = tempfile::tempdir().unwrap();
        let [folder, mounts] = ["my:sql,", "mounts"].map(|name| root.path().join(name));
        fs::create_dir(&folder).unwrap();
        fs::create_dir(&mounts).unwrap();
        fs::write(folder.join("my.cnf"), "port").unwrap();
        nix::unistd::mkfifo(&folder.join("pipe"), Mode::S_IRWXU).unwrap();
        let _reader = open_pipe(&folder.join("pipe"), false).unwrap();

        let provide = |source: &Path, index| provide(source, Path::new("/db"), &mounts, index);
        let shown = provide(&folder, 0).unwrap().unwrap().source;
        let file = provide(&folder.join("my.cnf"), 1).unwrap().unwrap().source;
        let _server = UnixListener::bind(folder.join("socket")).unwrap();

        let contents = [fs::read(shown.join("my.cnf")), fs::read(&file)];
        let connection = UnixStream::connect(shown.join("socket"));
        let writer = open_pipe(&shown.join("pipe"), true);
        remove_mount_point(&shown).unwrap();
        remove_mount_point(&file).unwrap();

        assert_eq!(contents.map(Result::unwrap), [b"port"; 2]);
        assert_eq!(connection.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(writer.unwrap_err().raw_os_error(), Some(Errno::ENXIO as i32));
        assert_eq!(provide(&folder.join("socket"), 2).unwrap(), None);
        assert!(matches!(provide(&folder.join("missing"), 3), Err(Error::BindSource(_))));
    }
}
