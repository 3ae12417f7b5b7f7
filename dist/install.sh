#!/bin/sh
# Installs or upgrades swarmd from a release folder, without questions.
#
# Nothing of the release runs until its signature and checksum match, and an installed swarmd is not touched until the
# new binary has accepted the machine.
# Every step can be repeated, so running the script again completes an interrupted run.
set -eu

readonly CACHE=/var/cache/swarmd
readonly INSTALLED_KEY=share/swarmd/release-key
readonly LOCK_TIMEOUT_SECONDS=900

usage() {
    cat <<EOF
Usage: install.sh [OPTIONS] [FOLDER|BASE_URL]

Installs or upgrades swarmd, and starts it. On macOS, it installs only swarmctl.
The default is the folder of this script.

  --client              Install only swarmctl, in \$PREFIX (default: /usr/local for root, else ~/.local)
  --format deb|rpm|tar  Use this kind of package (default: the installed kind, else the system's own)
  --release-key KEY     Trust this public key, or the one in this file (default: the key of the installed release)
  --allow-unsigned      Accept a release that has no signature
  --allow-downgrade     Replace a newer swarmd (a client is always replaced)
EOF
}

say() { printf 'install: %s\n' "$*"; }
die() { say "error: $*" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }
has_systemd() { [ -d /run/systemd/system ]; }
real_folder() { (CDPATH='' cd -- "$1" && pwd -P); }

digest_of() {
    if has sha256sum; then sha256sum; else shasum -a 256; fi <"$1" | cut -d ' ' -f 1
}

parse_arguments() {
    scope=node
    format=
    downgrade=refuse
    unsigned=refuse
    named_key=
    source=

    while [ $# -gt 0 ]; do
        case $1 in
            --client) scope=client ;;
            --allow-downgrade) downgrade=allow ;;
            --allow-unsigned) unsigned=allow ;;
            --release-key=?*) named_key=${1#*=} ;;
            --release-key=) die "--release-key needs a public key, or its file" ;;
            --release-key)
                [ -n "${2:-}" ] || die "--release-key needs a public key, or its file"
                named_key=$2
                shift
                ;;
            --format=*) format=${1#*=} ;;
            --format)
                [ $# -gt 1 ] || die "--format needs a value: deb, rpm or tar"
                format=$2
                shift
                ;;
            -h | --help) usage; exit ;;
            -*) die "unknown option $1: see install.sh --help" ;;
            *)
                [ -z "$source" ] || die "give only one folder or URL"
                source=$1
                ;;
        esac
        shift
    done

    case $format in
        '' | deb | rpm | tar) ;;
        *) die "unknown format '$format': there are deb, rpm and tar" ;;
    esac
}

# Turns `source` into an absolute path, or a URL without a final slash.
resolve_source() {
    case ${source:=$(dirname "$0")} in
        [Hh][Tt][Tt][Pp]://* | [Hh][Tt][Tt][Pp][Ss]://*)
            source=${source%/}
            # Every user of the machine can read the recorded source.
            case $(printf %s "$source" | cut -d / -f 3) in
                *@*) die "the URL contains a login: put it into ~/.netrc instead" ;;
            esac
            ;;
        *)
            [ -e "$source" ] || die "$source does not exist: give a release's folder or URL"
            [ -d "$source" ] || die "$source is not a folder: give the folder with SHA256SUMS and the package"
            [ -f "$source/SHA256SUMS" ] || die "$source has no SHA256SUMS: give a release's folder or URL"
            source=$(real_folder "$source")
            ;;
    esac
}

source_is_folder() { [ "${source#/}" != "$source" ]; }

detect_system() {
    case $(uname -sm) in
        'Linux x86_64') system=linux architecture=amd64 ;;
        'Linux aarch64') system=linux architecture=arm64 ;;
        'Darwin x86_64') system=darwin architecture=amd64 ;;
        'Darwin arm64') system=darwin architecture=arm64 ;;
        *) die "swarmd needs 64-bit Linux on x86-64 or arm64, and swarmctl that or macOS, but this is $(uname -sm)" ;;
    esac

    product=swarmd
    [ $system = linux ] || product=swarmctl scope=client

    # The 32-bit Raspberry Pi OS boots a 64-bit kernel.
    if [ "$(getconf LONG_BIT 2>/dev/null)" = 32 ]; then
        die "this system is 32-bit, although its kernel is 64-bit: install the system's 64-bit edition"
    fi
}

# Sets `installed_format` and `installed_version`, which are empty on a machine without swarmd.
detect_installation() {
    installed_format=
    installed_version=

    if deb_status | grep -qvE '(not-installed|config-files)$'; then
        installed_format=deb
        installed_version=$(dpkg-query --show --showformat '${Version}' swarmd | tr '~' -)
    elif rpm_has swarmd; then
        installed_format=rpm
        # An interrupted upgrade leaves two versions.
        installed_version=$(rpm --query --queryformat '%{VERSION}\n' swarmd | sort -V | tail -n 1 | tr '~' -)
    elif [ -e /usr/local/bin/swarmd ]; then
        # The archive also replaces a `make install`, which records no version.
        installed_format=tar
        installed_version=$(cat /usr/local/share/swarmd/version 2>/dev/null ||
            /usr/local/bin/swarmd --version | cut -d ' ' -f 2)
    fi
}

deb_status() { dpkg-query --show --showformat '${Status}\n' swarmd 2>/dev/null; }
rpm_has() { rpm --query "$1" >/dev/null 2>&1; }

# Either tool can be installed on the other's systems, but only the native one knows the C library.
native_format() {
    if dpkg-query --show libc6 >/dev/null 2>&1; then
        echo deb
    elif rpm_has glibc; then
        echo rpm
    fi
}

# A second copy would keep running, or hide the new one on the PATH.
refuse_other_copies() {
    if [ "${installed_format:-$format}" != "$format" ]; then
        die "swarmd is installed as $installed_format: use --format $installed_format, or remove swarmd first"
    fi

    if is_other_copy /usr/local/bin/swarmd; then
        die "/usr/local/bin/swarmd would hide the package's binary: remove swarmd, swarmctl and" \
            "swarm-logger from /usr/local/bin"
    fi

    for unit in /etc/systemd/system/swarmd.service /etc/systemd/system/swarmd.service.d/*.conf; do
        started=$(sed -n 's|^ExecStart=\(/[^ ]*/swarmd\)\( .*\)\{0,1\}$|\1|p' "$unit" 2>/dev/null || true)
        if is_other_copy "$started"; then
            die "$unit starts $started: change that to $prefix/bin/swarmd, or remove the file"
        fi
    done
}

# shellcheck disable=SC3013 # Every shell has -ef, which POSIX has since adopted.
is_other_copy() { [ -e "$1" ] && ! [ "$1" -ef "$prefix/bin/${1##*/}" ]; }

refuse_downgrade() {
    # With a tilde, a pre-release sorts before its release.
    if ! printf '%s\n' "$installed_version" "$version" | tr - '~' | sort -C -V; then
        die "swarmd $installed_version is installed, and $version may be unable to read its data:" \
            "add --allow-downgrade to install it anyway"
    fi
}

# Copies one file of the release to the work folder, where nobody else can change it.
fetch() { try_to_fetch "$1" || die "cannot get $source/$1"; }

try_to_fetch() {
    if source_is_folder; then
        cp "$source/$1" "$work/$1"
    elif has curl; then
        curl --fail --silent --show-error --location --globoff --netrc-optional --retry 2 \
            --connect-timeout 30 --speed-time 30 --output "$work/$1" "$source/$1"
    elif has wget; then
        logged wget --no-verbose --tries 3 --timeout 30 --output-document "$work/$1" "$source/$1" || show_log
    else
        die "a download needs curl or wget: install one of them, or give a folder"
    fi
}

# Prints a file whose text is ASCII. Dropping the other bytes decodes UTF-16 and removes byte order marks. Empty lines
# and spaces at the end of a line come from an editor, and are dropped too.
read_text() {
    tr -d '\000\200-\377' <"$1" | tr '\r' '\n' | awk 'NF { sub(/[ \t]+$/, ""); print }'
}

# Prints the public key that the argument is, or whose file it names.
read_key() {
    if [ -f "$1" ]; then read_text "$1"; else printf '%s\n' "$1"; fi | tr -d ' \t' | grep -m 1 -xE 'RW[0-9A-Za-z+/]{54}'
}

# In keys and signatures alike, the id of the key follows the two bytes of the algorithm.
id_within() {
    printf '%s\n' "$1" | base64 --decode 2>/dev/null | od -A n -t x1 -j 2 -N 8 2>/dev/null |
        awk '{ for (byte = NF; byte > 0; byte--) printf "%s", toupper($byte) }'
}

# Sets `key` to the key that has signed the index, or to nothing if an unsigned release is acceptable.
verify_index() {
    # `swarmctl node add` has verified the release with the swarm's keys.
    if [ -n "${SWARMD_VERIFIED_SIGNER:-}" ]; then
        key=$(read_key "$SWARMD_VERIFIED_SIGNER") || key=
        return
    fi

    key=
    [ -n "$named_key" ] || [ ! -e "$prefix/$INSTALLED_KEY" ] || named_key=$prefix/$INSTALLED_KEY
    if [ -n "$named_key" ]; then
        key=$(read_key "$named_key") ||
            die "--release-key needs a public key of minisign, which begins with RW, or an existing file with one"
    fi

    if ! try_to_fetch SHA256SUMS.minisig 2>/dev/null; then
        [ -z "$key" ] || [ $unsigned = allow ] ||
            die "$source has no SHA256SUMS.minisig, so nothing proves who has made the release: get that file too," \
                "or add --allow-unsigned"
        say "warning: the release is not signed, so nothing proves who has made it"
        key=
    elif [ -n "$key" ]; then
        can_verify || die "verifying the release needs minisign or OpenSSL 3: install one of them"
        verify_signature
    else
        key=$(try_to_fetch minisign.pub 2>/dev/null && read_key "$work/minisign.pub") ||
            die "$source has no key in minisign.pub: name its maker's key with --release-key"
        # This finds only damage, so it does not justify asking for a tool.
        ! can_verify || verify_signature
        say "warning: no key is trusted yet, so the release vouches for itself: compare $key with its maker's key"
    fi
}

can_verify() { has minisign || openssl pkeyutl -help 2>&1 | grep -q -e -rawin; }

verify_signature() {
    read_text "$work/SHA256SUMS.minisig" >"$work/signature"
    signature=$(sed -n 2p "$work/signature")
    printf '%s\n' "$signature" | grep -qxE 'RU[0-9A-Za-z+/]{97}=' ||
        die "$source/SHA256SUMS.minisig is not a signature of minisign: download or copy it again"

    [ "$(id_within "$signature")" = "$(id_within "$key")" ] ||
        die "the release is signed with the key $(id_within "$signature"), which is not trusted: if you know that" \
            "it is the maker's, name it with --release-key"

    if has minisign; then
        minisign -V -P "$key" -m "$work/index" -x "$work/signature"
    else
        verify_with_openssl
    fi >/dev/null 2>&1 ||
        die "$source/SHA256SUMS does not match its signature, so it was changed: get the release again from its maker"
}

# minisign signs a file's BLAKE2b digest with Ed25519. The constant is the DER header of such a key (RFC 8410).
verify_with_openssl() {
    echo MCowBQYDK2VwAyEA | base64 --decode >"$work/key.der" &&
        echo "$key" | base64 --decode | tail -c 32 >>"$work/key.der" &&
        echo "$signature" | base64 --decode | tail -c 64 >"$work/signature.raw" &&
        openssl dgst -blake2b512 -binary -out "$work/index.digest" "$work/index" &&
        openssl pkeyutl -verify -pubin -keyform DER -inkey "$work/key.der" -rawin -in "$work/index.digest" \
            -sigfile "$work/signature.raw"
}

# Prints SHA256SUMS as lines of "DIGEST NAME".
read_index() {
    tr '\t' ' ' <"$work/index" | sed -E '
        s/^ +| +$//g
        s/^SHA256 \((.*)\) = (.*)/\2 \1/
        s| [ *]*(\./)*| |'
}

# Picks the first of the given formats that the release has. Sets `format`, `suffix`, `name`, `version` and
# `digest`.
choose_package() {
    fetch SHA256SUMS
    read_text "$work/SHA256SUMS" >"$work/index"
    read_index | grep -qE '^[0-9a-fA-F]{64} ' || die "$source/SHA256SUMS lists no checksums: get it again"

    for format in $1; do
        suffix=$format
        [ "$format" != tar ] || suffix=tar.gz
        pattern="[0-9a-fA-F]{64} $product-[0-9][0-9A-Za-z.-]*-$system-$architecture\.$suffix\$"
        line=$(read_index | grep -aoE "$pattern") || continue
        [ "$(echo "$line" | wc -l)" -eq 1 ] || die "$source/SHA256SUMS lists several versions: keep only one"

        name=${line#* }
        version=${name#"$product"-}
        version=${version%-"$system"-*}
        digest=$(echo "${line%% *}" | tr A-F a-f)
        if ! source_is_folder || [ -f "$source/$name" ]; then
            return
        fi
    done

    die "$source has no package for $system-$architecture (looked for: ${1# })"
}

fetch_package() {
    say "fetching and verifying $name"
    fetch "$name"
    package=$work/$name
    if [ "$(digest_of "$package")" != "$digest" ]; then
        die "the checksum of $source/$name does not match SHA256SUMS, so it is damaged or was changed: get it again"
    fi
}

# Prints a file of the package. Its path is relative to the prefix.
extract() {
    case $format in
        deb) dpkg-deb --fsys-tarfile "$package" | tar -xO "./usr/$1" ;;
        tar) tar -xzOf "$package" "$product-$version/$1" ;;
        rpm)
            # Minimal systems lack either cpio or tar.
            if has cpio; then
                rpm2cpio "$package" | cpio --extract --quiet --to-stdout "./usr/$1"
            else
                rpm2archive - <"$package" | tar -xzO "./usr/$1"
            fi
            ;;
    esac
}

# Extracts one binary to the work folder.
unpack() {
    extract "bin/$1" >"$work/$1" || die "cannot unpack $1 from $name"
    [ -s "$work/$1" ] || die "$name does not contain $1"
    chmod 755 "$work/$1"
}

refuse_unless_it_runs() {
    "$work/$1" --version >/dev/null ||
        die "$1 from $name does not run on this system ($(getconf GNU_LIBC_VERSION 2>/dev/null || uname -sr))"
}

check_machine() {
    say "checking this machine"
    unpack swarmd
    refuse_unless_it_runs swarmd

    if [ "$format" = tar ]; then
        # An archive brings no dependencies, so they must be here already.
        unpack swarm-logger
        "$work/swarmd" check
    else
        "$work/swarmd" check --before-install
    fi || die "swarmd cannot run on this machine, so nothing was installed"
}

# A package manager that writes to a file survives the loss of an SSH connection. The services that it starts
# must not inherit our lock.
logged() { "$@" </dev/null >"$work/log" 2>&1 9>&-; }

show_log() {
    tail -n 30 "$work/log" >&2
    return 1
}

# Runs a package manager as soon as no other one runs. A new server often updates itself for minutes.
when_unlocked() {
    waited=0
    until logged "$@"; do
        if [ $waited -ge $LOCK_TIMEOUT_SECONDS ] || ! failed_on_lock; then
            show_log || return
        fi

        [ $((waited % 30)) != 0 ] || say "waiting for another package manager to finish"
        sleep 1
        waited=$((waited + 1))
    done
}

failed_on_lock() {
    grep -qE 'Could not get lock|dpkg.* locked by|transaction lock.*temporarily unavailable' "$work/log"
}

# Succeeds if one alternative of each dependency is installed. Only libc's version matters, and the binary has
# already run with it.
deb_dependencies_are_met() {
    dpkg-query --show --showformat '${db:Status-Status} ${Package}\n' |
        sed -n 's/^installed //p' >"$work/installed"

    for alternatives in $(dpkg-deb --field "$package" Depends | sed 's/([^)]*)//g; s/ //g; s/,/ /g'); do
        echo "$alternatives" | tr '|' '\n' | grep -qxFf "$work/installed" || return
    done
}

install_deb() {
    # needrestart would restart other people's services.
    export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
    if deb_status | grep -q '^hold'; then
        die "the package swarmd is held: run \"apt-mark unhold swarmd\" first"
    fi

    if ! deb_dependencies_are_met; then
        install_deb_with_apt
        # apt skips a file whose version is installed.
        [ "$installed_version" = "$version" ] || return 0
    fi
    when_unlocked dpkg --force-confdef --force-confold --install "$package" || die "dpkg cannot install $name"
}

install_deb_with_apt() {
    # apt refuses to work after an interrupted dpkg. If something stays broken, apt repairs or names it.
    when_unlocked dpkg --force-confdef --force-confold --configure --pending 2>/dev/null || true

    say "updating apt's package lists"
    when_unlocked apt-get update || say "warning: some package lists could not be updated"

    say "installing the dependencies with apt"
    when_unlocked apt-get install --yes --fix-broken --no-remove --allow-downgrades \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$package" ||
        die "apt cannot install $name"
}

install_rpm() {
    # The index vouches for the package. rpm 6 would demand a signature of its own.
    set -- --upgrade --replacepkgs --oldpackage --nosignature "$package"

    if ! logged rpm --test "$@" && has dnf; then
        say "installing the dependencies with dnf"
        logged dnf install --assumeyes --setopt=localpkg_gpgcheck=0 "$package" || show_log || explain_dnf_failure
        # dnf skips a file whose version is installed.
        [ "$installed_version" = "$version" ] || return 0
    fi
    when_unlocked rpm "$@" || die "rpm cannot install $name"
}

explain_dnf_failure() {
    if grep -q 'nothing provides.*containerd' "$work/log"; then
        die "no repository has containerd: enable EPEL (on AlmaLinux and Rocky Linux with" \
            "\"dnf install epel-release\") or Docker's repository, and run this again"
    fi
    die "dnf cannot install $name"
}

install_tar() {
    unpack swarmctl
    for binary in swarm-logger swarmctl swarmd; do
        replace 755 "$work/$binary" "$prefix/bin/$binary"
    done

    manifest=$prefix/share/swarmd/manifest
    cp "$manifest" "$work/earlier-manifest" 2>/dev/null || touch "$work/earlier-manifest"
    tar -xzf "$package" -C "$prefix" --strip-components 1 --exclude "swarmd-$version/bin" \
        --no-overwrite-dir --keep-directory-symlink || die "cannot unpack $name in $prefix"
    grep -vxFf "$manifest" "$work/earlier-manifest" | (cd "$prefix" && xargs rm -f)

    if has restorecon; then
        sed "s|^|$prefix/|" "$manifest" | restorecon -f - || say "warning: cannot set the SELinux labels"
    fi
    "$prefix/share/swarmd/selinux/module" install || say "warning: cannot add swarmd to the SELinux policy"

    getent group docker >/dev/null || groupadd --system docker
    if has systemctl && ! systemctl is-enabled --quiet swarmd.service; then
        systemctl enable --quiet swarmd.service || die "cannot enable swarmd.service"
    fi
}

# replace MODE FROM TO: readers of TO see the old file or the whole new one, even after a power cut.
replace() {
    mkdir -p "${3%/*}"
    install -m "$1" "$2" "$3.new"
    sync "$3.new"
    mv -f "$3.new" "$3"
}

is_installed() {
    [ "$installed_version" = "$version" ] && [ -x "$prefix/bin/swarmd" ] || return
    [ "$format" != deb ] || deb_status | grep -q 'ok installed$' || return
    [ -f "$CACHE/installed.$suffix" ] && [ "$(digest_of "$CACHE/installed.$suffix")" = "$digest" ]
}

runs_installed_binary() {
    systemctl is-active --quiet swarmd.service || return
    pid=$(systemctl show --property MainPID --value swarmd.service)
    ! readlink "/proc/$pid/exe" | grep -q ' (deleted)$'
}

# The packages' own scripts start the service too, but ignore a failure.
ensure_running() {
    if ! has_systemd; then
        say "warning: systemd is not running, so start or restart $prefix/bin/swarmd yourself"
    elif ! runs_installed_binary; then
        say "starting swarmd"
        systemctl daemon-reload
        if ! systemctl restart swarmd.service 9>&-; then
            journalctl --unit swarmd.service --lines 20 --output cat --no-pager >&2 || true
            die "swarmd $version is installed, but does not start: see \"journalctl -u swarmd\""
        fi
    fi
}

# `swarmctl node add` looks at the source for the packages of other machines. The key is trusted from now on.
record_source() {
    mkdir -p "$prefix/share/swarmd"
    printf '%s\n' "$source" >"$prefix/share/swarmd/release-source"

    if [ -n "$key" ]; then
        echo "$key" >"$work/key"
        replace 644 "$work/key" "$prefix/$INSTALLED_KEY"
    fi
}

warn_about_path() {
    if ! has swarmctl; then
        say "warning: add $prefix/bin to your PATH"
    elif is_other_copy "$(command -v swarmctl)"; then
        say "warning: $(command -v swarmctl) hides $prefix/bin/swarmctl: remove it"
    fi
}

# The work folder lies below the given prefix, because /tmp and /var may be mounted noexec.
create_work_folder() {
    if ! mkdir -p "$1" || ! work=$(mktemp -d "$1/.swarmd-$scope.XXXXXX"); then
        die "cannot write to $1"
    fi
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT PIPE TERM
}

lock_machine() {
    (umask 077 && touch /run/swarmd-install.lock)
    exec 9</run/swarmd-install.lock
    if ! flock --nonblock 9; then
        say "waiting for another install.sh to finish"
        flock --wait $LOCK_TIMEOUT_SECONDS 9 || die "another install.sh is still running"
    fi

    # A run that was killed has left its work folder.
    rm -rf /usr/local/.swarmd-node.*
}

install_node() {
    [ "$(id -u)" = 0 ] || die "run this as root, or add --client to install only swarmctl"
    PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin
    lock_machine
    create_work_folder /usr/local

    detect_installation
    choose_package "${format:-${installed_format:-$(native_format) tar}}"
    prefix=/usr
    [ "$format" != tar ] || prefix=/usr/local
    verify_index
    refuse_other_copies

    if is_installed; then
        ensure_running
        record_source
        say "swarmd $version is already installed"
        return
    fi

    [ $downgrade = allow ] || refuse_downgrade
    fetch_package
    check_machine

    say "installing swarmd $version${installed_version:+ over $installed_version}"
    "install_$format"
    record_source
    ensure_running

    # Until now, the earlier package was the one to go back to.
    replace 644 "$package" "$CACHE/installed.$suffix"
    warn_about_path
    say "swarmd $version is installed"
}

install_client() {
    prefix=/usr/local
    [ "$(id -u)" = 0 ] || prefix=$HOME/.local
    prefix=${PREFIX:-$prefix}
    create_work_folder "$prefix"
    prefix=$(real_folder "$prefix")

    choose_package "${format:-tar $(native_format)}"
    verify_index
    fetch_package
    unpack swarmctl
    refuse_unless_it_runs swarmctl

    replace 755 "$work/swarmctl" "$prefix/bin/swarmctl"
    # This copy can verify the next release. The packages of 0.4 have none.
    if extract share/swarmd/install.sh >"$work/install.sh" 2>/dev/null && [ -s "$work/install.sh" ]; then
        replace 755 "$work/install.sh" "$prefix/share/swarmd/install.sh"
    fi
    record_source
    warn_about_path
    say "swarmctl $version is installed in $prefix/bin"
}

main() {
    # The script reads the package managers' messages.
    export LC_ALL=C
    umask 022

    parse_arguments "$@"
    detect_system
    resolve_source
    "install_$scope"
}

# A download that was cut off runs nothing.
main "$@"
