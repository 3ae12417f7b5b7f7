# shellcheck shell=bash
# Whose releases install.sh accepts.

# Copies the new release to /tmp/release, with a package that somebody has changed, and an index that fits it.
forge_release() {
    rm -rf /tmp/release
    cp -r /fixtures/new /tmp/release
    cp /fixtures/rebuilt/swarmd-* /fixtures/rebuilt/SHA256SUMS /tmp/release/
}

# Asserts that the old release stays, whatever a forger does.
refuses_forgeries() {
    local installed=/usr/local/share/swarmd/install.sh
    prints "vouches for itself" old
    rm /run/jobs

    forge_release
    fails "does not match its signature" $installed /tmp/release

    cp /fixtures/stranger.pub /tmp/release/minisign.pub
    /fixtures/minisign -S -s /fixtures/stranger.key -m /tmp/release/SHA256SUMS
    fails "which is not trusted" $installed /tmp/release
    fails "which is not trusted" $installed --allow-unsigned /tmp/release

    echo "<html>Not found</html>" >/tmp/release/SHA256SUMS.minisig
    fails "is not a signature" $installed /tmp/release

    rm /tmp/release/SHA256SUMS.minisig
    fails --allow-unsigned $installed /tmp/release

    jobs_were ""
    prints 1.0.0-rc.1 cat /usr/local/share/swarmd/version
    prints "1.0.0 is installed" $installed /fixtures/new
}

test_forgeries_are_refused_with_minisign() {
    rm /usr/bin/openssl
    refuses_forgeries
}

test_forgeries_are_refused_with_openssl() {
    rm /usr/bin/minisign
    refuses_forgeries
}

test_a_named_key_replaces_the_remembered_one() {
    fails "which is not trusted" new --release-key /fixtures/stranger.pub
    fails "needs a public key" new --release-key /fixtures/maker.key
    [ -z "$(ls -A /usr/local)" ]
    old --release-key "$(tail -n 1 /fixtures/maker.pub)"

    forge_release
    minisign -S -s /fixtures/stranger.key -m /tmp/release/SHA256SUMS
    new --release-key=/fixtures/stranger.pub /tmp/release
    fails "which is not trusted" new
}

test_an_unsigned_release_needs_consent_once_a_key_is_known() {
    forge_release
    rm /tmp/release/SHA256SUMS.minisig

    prints "is not signed" new /tmp/release
    new
    fails --allow-unsigned new /tmp/release
    prints "is not signed" new --allow-unsigned /tmp/release
    fails --allow-unsigned new /tmp/release
}

test_only_a_known_key_needs_a_tool() {
    rm /usr/bin/minisign /usr/bin/openssl

    prints "vouches for itself" old
    fails "needs minisign or OpenSSL 3" new
    SWARMD_VERIFIED_SIGNER=$(tail -n 1 /fixtures/maker.pub) new
}
