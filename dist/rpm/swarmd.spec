# Built by scripts/package. The scriptlets behave like the Debian package's. They call systemctl themselves,
# because Red Hat's macros would leave the service disabled and are missing where the package is built.

# The binaries keep their symbols, so that a backtrace has names.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

# SHA-256, which FIPS mode requires.
%global _binary_filedigest_algorithm 8

# The same files give the same package.
%global _buildhost swarmd.invalid
%global source_date_epoch_from_changelog 0
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: swarmd
Version: %{package_version}
Release: 1
Summary: Cluster of Linux machines that runs containers
License: Apache-2.0

AutoReqProv: no
Requires: glibc >= %{glibc_version}
# Fedora and EPEL have containerd. Docker's containerd.io includes runc.
Requires: (containerd or containerd.io)
Requires: (runc or containerd.io)
Requires: nftables, ca-certificates
Requires: (container-selinux if selinux-policy)
Requires(pre): shadow-utils
# RHEL has tini only in EPEL.
Recommends: tini-static, bzip2, crun >= 1.21, lz4, procps-ng, restic >= 0.14, xz, zstd
Suggests: buildah, git-core, lego, sops

%description
swarmd turns a set of Linux machines into one cluster that runs containers, with
the words and the commands of Docker's swarm mode. Managers replicate all state
among themselves; no key-value store, DNS server or proxy is needed beside it.

This package has the daemon swarmd, which it starts, and the command swarmctl.

%install
"$CHECKOUT/scripts/packaging/stage" %{buildroot} /usr /usr/lib/systemd/system
gzip --best --no-name --recursive %{buildroot}/usr/share/man
find %{buildroot} ! -type d -printf '/%%P\n' >files

%files -f files
%defattr(-,root,root,755)
%dir /usr/share/swarmd
%dir /usr/share/swarmd/selinux
%dir /usr/share/doc/swarmd

%pre
# The members of this group may use swarmd's sockets.
getent group docker >/dev/null || groupadd --system docker

%post
if [ "$1" = 1 ]; then
    systemctl enable --quiet swarmd.service || true
fi

%posttrans
/usr/share/swarmd/selinux/module install || echo "warning: cannot add swarmd to the SELinux policy" >&2

# An upgrade must not restart swarmd-containers.service, or start a service that the operator has turned off.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    if systemctl is-enabled --quiet swarmd.service || systemctl is-active --quiet swarmd.service; then
        systemctl restart swarmd.service || true
    fi
fi

%preun
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ] && systemctl is-active --quiet swarmd-containers.service; then
        echo "Stopping the containers of swarmd ..."
        systemctl stop swarmd-containers.service swarmd.service || exit
    fi
    systemctl disable --quiet swarmd.service || true
    /usr/share/swarmd/selinux/module remove || true
    # install.sh has written these.
    rm -rf /usr/share/swarmd/release-source /usr/share/swarmd/release-key /var/cache/swarmd
fi

%postun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi

if [ "$1" = 0 ] && [ -d /var/lib/swarmd ]; then
    echo "The volumes, images and swarm state of this machine stay in /var/lib/swarmd."
fi
