# shellcheck shell=bash
# Opens a frozen swarm with today's binaries, and uses what no command shows.

unlock() { swarmctl swarm unlock <user/unlock-key; }

restore() {
    swarmctl swarm snapshot restore --passphrase-file passphrase --advertise-addr 192.168.77.11 \
        "$RELEASES/0.$MINOR/swarm.snapshot"
    swarmctl token resume --all
}

save_snapshot() { swarmctl swarm snapshot save --passphrase-file passphrase "$1"; }

# Prints a file of a volume on h1.
read_volume() { cat "h1/data/volumes/$1/_data/$2"; }

use_swarm() {
    swarmctl service create --detach --name new --network net "$IMG"
    await Running swarmctl service ps new
    since 2 || return 0

    swarmctl service create --detach --name reader --mode replicated-job --secret password --config settings "$IMG" \
        sh -c 'cat /run/secrets/password /settings; echo'
    await secondsetting swarmctl service logs --raw reader
    since 3 || return 0

    (unset SWARMCTL_HOST && await shop_db swarmctl --context office service ls)
    await 200 curl -sS -o /dev/null -w '%{http_code}' -L --noproxy '*' 127.0.0.1:2378
}

use_nodes() {
    since 2 || return 0
    [ "$(read_volume data-1 file)" = kept ]
    [ "$(read_volume notes file)" = noted ]
    since 3 || return 0

    await saved read_volume shop_data rows
    since 4 || return 0

    swarmctl backup restore --force --volume shop_data --into restored --node h1
    [ "$(read_volume restored rows)" = saved ]

    swarmctl volume revert --force --detach ledger-1
    await before grep -vh after h2/data/volumes/ledger-1/_data/rows
    swarmctl volume promote --force --detach shop_data
    await copied cat h2/data/volumes/shop_data/_data/rows
    since 5 || return 0

    swarmctl volume revert --force --detach --to "$(cat user/before-the-loss)" data-1
    await precious eval 'cat h?/data/volumes/data-1/_data/lost'
}
