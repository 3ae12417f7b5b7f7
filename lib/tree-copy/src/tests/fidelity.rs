//! The attributes that a copy keeps, and the trees that it refuses.

use std::os::unix::net::UnixListener;

use super::disk::{Disk, MIB, sh};
use super::pair::Pair;

const EVERY_KIND: &str = r#"
    mkdir -p folder/bare many; touch empty many/{1..200}
    echo a > folder/plain; echo b > $'\xff\n odd'; echo c > $(printf 'n%.0s' {1..255})
    head -c 5000001 /dev/urandom > large; ln large folder/link
    truncate -s 20M sparse; echo end >> sparse
    ln -s $'../\xfe' symlink; ln -P symlink symlink2; chown -h 7:8 symlink
    mkfifo fifo; mknod character c 0 3; mknod block b 0 300
    echo d > setuid; chown 100000:100001 setuid; chmod 6755 setuid; setcap cap_net_raw+p setuid
    setfattr -n user.binary -v 0x00ff large; setfattr -n user.empty .; setfattr -h -n trusted.a -v b symlink
    setfacl -m u:12:rw large; setfacl -m d:g:13:rx folder
    touch -d '1969-01-01 00:00:00.123456789' empty; chmod 0 empty
    chown 999:998 .; chmod 3750 ."#;

#[test]
fn every_kind_of_entry_is_copied_between_file_systems() {
    for (from, to) in [("ext4", "xfs"), ("xfs", "btrfs"), ("btrfs", "ext4")] {
        let disks = [from, to].map(Disk::new);
        let pair = Pair::new(&disks[0], &disks[1]);
        UnixListener::bind(pair.source.tree.join("socket")).unwrap();
        pair.sh(EVERY_KIND);
        if from == "btrfs" {
            pair.sh("setfattr -n btrfs.compression -v zlib large; btrfs subvolume create sub; touch sub/a");
        }

        pair.refresh("1").unwrap();
        pair.assert_equal();
        assert!(crate::measure(&pair.data(), &()).unwrap().bytes < 6 * MIB);

        // The moved file must not inherit the folder's ACL, and the written one must keep its privileges.
        pair.sh("mv empty folder; setfacl -b large; echo more >> setuid; setcap cap_net_raw+p setuid");
        pair.refresh("2").unwrap();
        pair.assert_equal();
    }
}

#[test]
fn paths_may_be_longer_than_path_max() {
    let disk = Disk::new("ext4");
    let pair = Pair::new(&disk, &disk);
    pair.sh("name=$(printf 'n%.0s' {1..250}); for _ in {1..30}; do mkdir $name; cd $name; done; echo deep > a; ln a b");

    pair.refresh("1").unwrap();
    assert_eq!(sh(&pair.data(), "find -type f -printf '%d %n %s;'"), "31 2 5;31 2 5;");

    pair.sh("rm -r n*");
    pair.refresh("2").unwrap();
    pair.assert_equal();
}

#[test]
fn the_holes_of_a_huge_file_are_not_read() {
    let disk = Disk::new("xfs");
    let pair = Pair::new(&disk, &disk);
    pair.sh("truncate -s 1P huge; echo end >> huge");

    assert_eq!(pair.refresh("1").unwrap().sent_bytes, 4);
    assert_eq!(sh(&pair.data(), "tail -c 4 huge"), "end\n");
}

#[test]
fn a_single_file_is_copied_without_its_neighbours() {
    let disk = Disk::new("ext4");
    let mut pair = Pair::new(&disk, &disk);
    pair.sh("echo mine > file; echo other > neighbour");
    pair.source.tree.push("file");

    pair.refresh("1").unwrap();
    assert_eq!(sh(&pair.data(), "grep -r ."), "file:mine\n");

    sh(&disk.path, "rm tree/neighbour");
    assert_eq!(pair.refresh("2").unwrap().changes, 0);
}

#[test]
fn what_cannot_be_copied_is_named_and_leaves_the_generation() {
    let disks = ["xfs", "ext4"].map(Disk::new);
    let pair = Pair::new(&disks[0], &disks[1]);
    pair.sh("mkdir a");
    pair.refresh("1").unwrap();

    for (script, message) in [
        ("setfattr -n user.big -v $(printf 'v%.0s' {1..9000}) a", "attribute user.big of 9000 bytes"),
        ("mount -t tmpfs tmpfs a", r#"cannot copy "./a": it is a mount point"#),
        ("umount a; mkdir -p $(printf 'a/%.0s' {1..513})", "at most 512 levels"),
    ] {
        pair.sh(script);
        let error = pair.refresh("2").unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
        assert_eq!(pair.generation().unwrap(), "1");
    }
}
