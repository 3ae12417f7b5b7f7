# shellcheck shell=sh disable=SC2154 # The client sets `marker` and `socket`.
# The functions that `node add` calls in a machine's root shell.
#
# Standard input carries the further calls, so only `receive` and `dial` may read it. Builtins are preferred,
# because each process counts on a slow machine.

export PATH="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH" LC_ALL=C
umask 022
cache=/var/cache/swarmd
lock=/run/swarmd-node-add.lock
upload=
unset unlock_key
trap '[ -z "$upload" ] || rm -rf "$upload"' EXIT
trap 'exit 1' HUP PIPE TERM

has() { command -v "$1" >/dev/null; }
fact() { printf '%s=%s\n' "$1" "$2"; }

# Prints facts about the machine, and changes nothing.
survey() {
    if [ -e $lock ] && ! flock --nonblock $lock true; then
        echo "install: waiting for an earlier installation to finish"
        flock $lock true
    fi

    fact platform "$(uname -sm)"
    [ -d /proc/sys/kernel ] || return 0
    read -r hostname </proc/sys/kernel/hostname
    read -r boot </proc/sys/kernel/random/boot_id
    fact hostname "$hostname"
    # System containers can share their host's boot id.
    fact identity "$boot $(readlink /proc/self/ns/net)"
    fact sudo-user "${SUDO_USER:-}"

    survey_packages
    survey_swarmd
    survey_docker
    fact time "$(date +%s)"
} </dev/null

survey_packages() {
    if [ -e /usr/local/bin/swarmd ] && [ ! -e /usr/bin/swarmd ]; then
        fact format tar
    elif [ -e /etc/debian_version ]; then
        fact format deb
    elif has rpm && rpm --query glibc >/dev/null 2>&1; then
        fact format rpm
    else
        fact format tar
    fi

    for prefix in /usr /usr/local; do
        if [ -e $prefix/bin/swarmd ] && [ -f $prefix/share/swarmd/version ]; then
            read -r version <$prefix/share/swarmd/version
            fact version "$version"
        fi
    done

    for package in "$cache"/installed.deb "$cache"/installed.rpm "$cache"/installed.tar.gz; do
        [ ! -f "$package" ] || fact installed "$(sha256sum <"$package")"
    done
}

survey_swarmd() {
    root=/var/lib/swarmd
    if has swarmctl && info=$(timeout 60 swarmctl -H "unix://$socket" info --format json 2>/dev/null); then
        fact info "$info"
        root=${info#*\"DataRoot\":\"}
        root=${root%%\"*}
    fi

    # The certificate names the swarm even if the daemon is stopped.
    if [ -f "$root/certificates/swarm-node.crt" ]; then
        fact certificate ''
        while read -r line || [ -n "$line" ]; do fact certificate "$line"; done <"$root/certificates/swarm-node.crt"
    fi
}

survey_docker() {
    root=
    # Without the pid file, the call could start dockerd, or reach swarmd on Docker's socket.
    if [ -e /run/docker.pid ]; then
        root=$(timeout 60 docker -H unix:///run/docker.sock info --format '{{.DockerRootDir}}' 2>/dev/null)
    fi

    for root in "${root:-/var/lib/docker}" /var/snap/docker/common/var-lib-docker; do
        [ ! -e "$root/swarm/docker-state.json" ] || fact docker-swarm yes
    done
}

# receive NAME BYTES: a failure ends the shell, which would otherwise run the rest of the file.
receive() {
    [ -n "$upload" ] || upload=$(mktemp -d $cache-upload.XXXXXX) || exit
    echo "$marker send"
    head -c "$2" >"$upload/$1" || exit
}

# The key stays in this shell's memory, so the manager is unlocked even if the client has gone.
keep_unlock_key() { unlock_key=$(swarmctl -H "unix://$socket" swarm unlock-key --quiet </dev/null); }

# install_upload FORMAT SIGNER: the files stay on the node, which can then add machines of its own kind. The client has
# verified their signature, so the machine needs no tool for that.
install_upload() {
    [ -e $lock ] || (umask 077 && : >$lock)
    {
        flock 8 && mkdir -p $cache && rm -rf $cache/release && chmod 755 "$upload" && mv "$upload" $cache/release &&
            SWARMD_VERIFIED_SIGNER=$2 sh $cache/release/install.sh --format "$1" 8<&-
        status=$?
        [ -z "$unlock_key" ] || echo "$unlock_key" | swarmctl -H "unix://$socket" swarm unlock >/dev/null 2>&1
        [ $status = 0 ] || rm -rf $cache/release
        fact status $status
    } 8<$lock </dev/null 2>&1 | relay
}

# Copies lines, and returns the status in the last one. It reads on after the client has gone, so that the
# installation is not killed halfway.
relay() {
    trap '' PIPE
    status=1
    while IFS= read -r line; do
        case $line in
            status=*) status=${line#*=} ;;
            *) printf '%s\n' "$line" ;;
        esac
    done
    return "$status"
}

# Lets the user who has called sudo use the daemon's socket.
grant_socket() {
    group=$(stat --dereference --format %G "$socket") || return
    if [ "$group" = root ]; then
        echo "only root may use $socket: log in as root, or start swarmd with --group"
        return 1
    fi

    case " $(id -nG "$SUDO_USER") " in
        *" $group "*) ;;
        *) gpasswd --add "$SUDO_USER" "$group" >/dev/null &&
            echo "added $SUDO_USER to the group $group, whose members control the swarm without sudo" ;;
    esac
} </dev/null

dial() { exec swarmctl -H "unix://$socket" dial-stdio; }
