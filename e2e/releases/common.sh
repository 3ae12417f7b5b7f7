# shellcheck shell=bash
# Functions for the commands of a frozen swarm. They run on a host of a lab, in the lab's folder. MINOR is the release's
# number, and RELEASES this folder.

LAB=$PWD
export XDG_CONFIG_HOME=/srv/user

# Succeeds if the release is 0.$1 or later.
since() { [ "$MINOR" -ge "$1" ]; }

# The client needs the daemons' clock, because it checks certificates, and hides the logins that have expired.
if [ -e clock-offset ]; then
    # The faketime program would fail on the semaphore that a killed process with the same pid has left behind.
    swarmctl() {
        env LD_PRELOAD="$(ls /usr/lib/*/faketime/libfaketime.so.1)" FAKETIME="$(cat "$LAB/clock-offset")" \
            FAKETIME_DONT_FAKE_MONOTONIC=1 swarmctl "$@"
    }
fi

# These run swarmctl on a worker.
h2() { swarmctl -H "unix://$LAB/h2/swarmd.sock" "$@"; }
h3() { swarmctl -H "unix://$LAB/h3/swarmd.sock" "$@"; }

# Repeats a command until its output contains $1.
await() {
    local part=$1 output deadline=$((SECONDS + 180))
    shift
    until output=$("$@" 2>&1 || true) && [[ $output == *"$part"* ]]; do
        [ $SECONDS -lt $deadline ] || { echo "$* does not show $part: $output" >&2; return 1; }
        sleep 0.2
    done
}

# The stored paths must not depend on the lab's name.
mount_shared_folders() {
    for folder in backups user; do
        mkdir -p $folder /srv/$folder
        mount --bind $folder /srv/$folder
    done
    echo frozen >passphrase
}

install_plugin() {
    mkdir -p h1/plugins
    echo tcp://127.0.0.1:9100 >h1/plugins/shelf.spec
    await VolumeDriver curl -sS --noproxy '*' 127.0.0.1:9100/Plugin.Activate
}
