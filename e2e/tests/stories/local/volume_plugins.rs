//! rclone's volume plugin, which remembers its mounts, and refuses to mount an id twice.

use e2e::{Background, Host, Lab};

/// The socket is hidden instead of stopping the plugin, because rclone hangs when it starts with saved mounts.
#[test]
fn a_container_starts_again_after_its_plugin_has_missed_the_unmount() {
    let lab = Lab::with_own_folders("rclone", 1);
    let host = lab.host(1);
    host.start();
    let _plugin = start_rclone(host);
    host.sh("swarmctl volume create --driver rclone --opt remote=/srv/remote files
             swarmctl run --detach --name first --stop-timeout 0 --volume files:/files $IMG
             swarmctl run --detach --name second --stop-timeout 0 --volume files:/files $IMG
             swarmctl exec first sh -c 'echo kept >/files/note'")
        .ok();

    host.sh("mv h1/plugins h1/hidden; swarmctl stop first second").ok();
    host.kill();
    host.start();
    host.sh("mv h1/hidden h1/plugins").ok();

    host.sh("swarmctl start first; swarmctl exec first cat /files/note").prints("kept");

    // rclone removes a volume only if it has got every `Unmount`.
    host.sh("swarmctl rm --force first second; swarmctl volume rm files").ok();
}

fn start_rclone(host: &Host) -> Background {
    host.sh("mkdir h1/plugins /srv/remote").ok();

    let socket = host.folder().join("plugins/rclone.sock").display().to_string();
    let command = "serve docker --config /srv/rclone.conf --cache-dir /srv/cache --base-dir /srv/volumes";
    let arguments = Vec::from_iter(command.split(' ').chain(["--socket-addr", socket.as_str()]));
    let plugin = host.start_program("rclone", &arguments);
    host.wait_output(&format!("test -S {socket} && echo listening"), "listening");
    plugin
}
