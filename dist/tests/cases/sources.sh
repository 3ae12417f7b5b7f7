# shellcheck shell=bash
# Where install.sh gets its files, and what it refuses before it installs any.

test_url_works_with_curl_or_wget() {
    local url=http://127.0.0.1:8000
    busybox httpd -p 127.0.0.1:8000 -h /fixtures

    fails "cannot get $url/gone/SHA256SUMS" new $url/gone
    fails .netrc new http://user:secret@127.0.0.1:8000/new
    curl --silent $url/old/install.sh | sh -s -- $url/old/
    grep -x $url/old /usr/local/share/swarmd/release-source

    rm /usr/bin/curl
    fails 404 new $url/gone
    prints "1.0.0 is installed" new $url/new

    rm /usr/bin/wget
    fails "curl or wget" new $url/new
}

test_folder_may_come_through_windows_but_not_damaged() {
    local folder="/tmp/Ann's \"new\" files"
    cp -r /fixtures/new "$folder"
    sed -i '1s/^/\xef\xbb\xbf/; s/[0-9a-f]\{64\}/\U&/; s/  / */; s/$/\r/' "$folder/SHA256SUMS"
    rm "$folder/SHA256SUMS.minisig"

    truncate --size +1 "$folder"/*64.tar.gz
    fails "does not match" new "$folder"
    [ -z "$(ls -A /usr/local)" ]

    truncate --size -1 "$folder"/*64.tar.gz
    sh "$folder/install.sh"

    rm "$folder"/*64.tar.gz
    fails "has no package" new "$folder"
    fails "has no SHA256SUMS" new /tmp
    fails "does not exist" new /tmp/gone
    fails "is not a folder" new "$folder/install.sh"
}

test_index_may_have_any_style_and_encoding() {
    cp -r /fixtures/new /tmp/release
    cd /tmp/release || return

    for style in --text --binary --tag; do
        sha256sum $style ./swarmd-* >/tmp/SHA256SUMS
        minisign -S -s /fixtures/maker.key -m /tmp/SHA256SUMS
        cp /fixtures/maker.pub /tmp/minisign.pub

        for encoding in UTF-8 UTF-16 UTF-16BE; do
            for file in SHA256SUMS SHA256SUMS.minisig minisign.pub; do
                sed 's/$/ \r\n\r/' /tmp/$file | iconv -t $encoding >$file
            done
            prints "1.0.0 is installed" new --client /tmp/release
        done
    done
}

test_client_needs_no_root() {
    install -d -o nobody /home/guest
    local as_guest=(env HOME=/home/guest setpriv --reuid nobody sh /fixtures/new/install.sh)

    fails "as root" "${as_guest[@]}"
    prints "add /home/guest/.local/bin to your PATH" "${as_guest[@]}" --client
    [ "$(ls /home/guest/.local/bin)" = swarmctl ]
    prints /fixtures/new cat /home/guest/.local/share/swarmd/release-source
}

test_32_bit_systems_are_refused() {
    fails "needs 64-bit Linux" linux32 sh /fixtures/new/install.sh

    printf '#!/bin/sh\necho 32\n' >/usr/bin/getconf
    fails "64-bit edition" new
}

test_mac_gets_only_the_client() {
    printf '#!/bin/sh\necho Darwin arm64\n' >/usr/bin/uname
    fails "no package for darwin-arm64" new

    # This machine cannot run the archive's binary, so the stand-in replaces it.
    cp -r /fixtures/mac /tmp/release
    cd /tmp/release || return
    tar -xf swarmctl-1.0.0-darwin-arm64.tar.gz
    cp /fixtures/built/swarmctl swarmctl-1.0.0/bin/
    tar -czf swarmctl-1.0.0-darwin-arm64.tar.gz swarmctl-1.0.0
    sha256sum ./*.tar.gz >SHA256SUMS
    minisign -S -s /fixtures/maker.key -m SHA256SUMS

    rm /usr/bin/sha256sum /usr/bin/realpath
    prints "swarmctl 1.0.0 is installed" sh install.sh
    [ "$(ls /usr/local/bin)" = swarmctl ]
    prints "swarmctl 1.0.0 is installed" /usr/local/share/swarmd/install.sh .
}
