# shellcheck shell=bash
# Lets a release store every kind of object and file that it knows. `questions` lists the commands that show them.

QUICK=(--stop-grace-period 0s)
# A service whose volume is moved later must find its image in a lab whose digests differ.
MOVABLE=("${QUICK[@]}" --no-resolve-image)

# `swarm upgrade` takes only a daemon that was installed, and runs as a unit.
install_worker() {
    local binaries
    binaries=$(dirname "$(command -v swarmctl)")
    ln -s "$binaries/swarmd" "$binaries/swarmctl" /usr/local/bin/
    systemctl start swarmd
}

stop_worker() { systemctl stop swarmd; }

# Runs a command whose new tasks must start on h1. A constraint would rule out standbys.
on_h1() {
    for node in h2 h3; do swarmctl node update --availability pause $node; done
    "$@"
    for node in h2 h3; do swarmctl node update --availability active $node; done
}

# $1 is the URL of a Git repository with a project.
create() {
    create_swarm
    create_services
    if since 2; then create_data_objects; create_local_objects; fi
    if since 3; then create_stack; create_accounts; fi
    if since 4; then create_integrations; create_copies; create_upgrade; fi
    if since 5; then create_history; create_kept_log; create_source "$1"; create_release_key; fi

    swarmctl swarm update --autolock=true
    swarmctl swarm unlock-key -q >user/unlock-key

    # The new data key has brought a snapshot, so these objects are only in the log.
    swarmctl network create --driver overlay late
    swarmctl service create "${QUICK[@]}" --name late --network late "$IMG"
}

create_swarm() {
    swarmctl swarm init --advertise-addr 192.168.77.11 --task-history-limit 100
    for worker in h2 h3; do
        $worker swarm join --token "$(swarmctl swarm join-token -q worker)" 192.168.77.11:2377
    done
    swarmctl node update --label-add disk=ssd h2
}

create_services() {
    swarmctl network create --driver overlay --subnet 10.0.9.0/24 --label team=shop net
    swarmctl network create --driver overlay --opt encrypted sealed
    swarmctl service create "${QUICK[@]}" --name web --replicas 2 --network net --env WORD=first --label tier=front \
        --limit-memory 64m --update-parallelism 2 --update-monitor 1s "$IMG"
    swarmctl service update --env-add WORD=second web
    swarmctl service create "${QUICK[@]}" --name agent --mode global --constraint node.labels.disk==ssd "$IMG"
}

create_data_objects() {
    printf first | swarmctl secret create --label owner=ada password -
    printf setting | swarmctl config create settings -
    on_h1 swarmctl service create "${MOVABLE[@]}" --name keeper --publish 8081:80 --secret password --config settings \
        --mount 'src=data-{{.Task.Slot}},dst=/data' --update-monitor 1s "$IMG"
    printf second | swarmctl secret update password -
    await second swarmctl task exec keeper.1 -- cat /run/secrets/password
    swarmctl task exec keeper.1 -- sh -c 'echo kept >/data/file'

    swarmctl service create --name once --mode replicated-job --constraint node.hostname==h2 "$IMG" echo finished
    swarmctl service create --detach --name yearly --mode replicated-job --schedule '0 3 29 2 *' "$IMG" true
}

create_local_objects() {
    docker network create --subnet 172.30.0.0/24 --label owner=ada own
    docker volume create --label owner=ada notes
    docker volume create --opt type=tmpfs --opt device=tmpfs --opt o=size=1m scratch
    docker volume create --driver shelf --opt size=5 shelved
    docker run --name mine --network own --publish 8082:80 --env WORD=mine --volume notes:/notes "$IMG" \
        sh -c 'echo noted >/notes/file; echo bye; exit 3' || [ $? = 3 ]
}

create_stack() {
    mkdir -p /srv/shop/pages
    echo original >/srv/shop/pages/index
    cat >/srv/shop/compose.yaml <<YAML
x-quick: &quick
  image: $IMG
  stop_grace_period: 0s
  environment: {WORD: \$WORD}
services:
  web:
    <<: *quick
    volumes: ['./pages:/pages']
    deploy: {update_config: {monitor: 1s}, labels: {swarmd.routes: 'shop.internal:80'}}
  db:
    <<: *quick
    volumes: ['data:/data', '/drafts']
    deploy: {update_config: {monitor: 1s}, labels: {swarmd.allow-from: 'web:80'}}
volumes: {data: }
YAML
    for word in first second; do
        on_h1 env --chdir /srv/shop WORD=$word swarmctl stack deploy --no-resolve-image
    done
    swarmctl task exec shop_db.1 -- sh -c 'echo saved >/data/rows; echo draft >/drafts/file'

    tar -cf tiny.tar -C /srv/shop pages
    docker import tiny.tar tiny.invalid/pages:1
    swarmctl image push --swarm tiny.invalid/pages:1
}

create_accounts() {
    swarmctl token create --role operator --stack shop ci >user/token
    swarmctl context create office --host https://192.168.77.11 --token-file /srv/user/token
    swarmctl dashboard --listen 127.0.0.1:2378
}

create_integrations() {
    echo client-secret | swarmctl oidc set --issuer http://127.0.0.1:9100 --client-id swarm --client-secret-file - \
        --dashboard-url http://127.0.0.1:2378
    swarmctl oidc grant --role viewer staff
    swarmctl notify add --type json --delay 5m pager http://127.0.0.1:9100/hook
}

create_copies() {
    swarmctl backup target add offsite /srv/backups >user/recovery-key
    swarmctl backup create --stack shop
    swarmctl backup create --stack shop --schedule '0 3 29 2 *' --keep daily=7

    swarmctl task exec shop_db.1 -- sh -c 'echo copied >>/data/rows'
    for volume in data-1 shop_data; do swarmctl volume update --standby 1 --standby-node h2 --every 1h $volume; done

    # A move leaves an operation, and the former data on the other node.
    swarmctl service create "${MOVABLE[@]}" --name ledger --mount 'src=ledger-{{.Task.Slot}},dst=/data' \
        --constraint node.labels.disk==ssd "$IMG"
    swarmctl task exec ledger.1 -- sh -c 'echo before >/data/rows'
    swarmctl node update --label-add disk=ssd h3
    swarmctl volume move ledger-1 h3
    await before swarmctl task exec ledger.1 -- cat /data/rows
    swarmctl task exec ledger.1 -- sh -c 'echo after >>/data/rows'

    swarmctl volume update --standby 1 --every 1h --failover auto --max-age 2h --lease 60s ledger-1
    await 3 eval 'swarmctl volume standby ls | grep -c fresh'
    await ' armed' swarmctl volume standby ls
}

# The package is no archive, so the upgrade stops before it changes a node.
create_upgrade() {
    mkdir release
    echo broken >"release/swarmd-9.0.0-linux-$(dpkg --print-architecture).tar.gz"
    (cd release && sha256sum swarmd-* >SHA256SUMS)

    local flags=()
    if since 5; then flags=(--allow-unsigned); fi
    swarmctl swarm upgrade --yes --backup before.snapshot --passphrase-file passphrase "${flags[@]}" release || true
}

create_history() {
    swarmctl task exec keeper.1 -- sh -c 'echo precious >/data/lost'
    swarmctl volume update --every 1s data-1
    await precious eval 'cat h2/data/volumes/.copies/*/data/lost'
    # Times have whole seconds.
    sleep 1
    date -u +%FT%TZ >user/before-the-loss
    sleep 1

    swarmctl task exec keeper.1 -- rm /data/lost
    await 'No such file' eval 'cat h2/data/volumes/.copies/*/data/lost'
    swarmctl volume update --every 1h data-1
}

create_kept_log() {
    swarmctl service create --name former --mode replicated-job --constraint node.hostname==h2 "$IMG" echo last words
    swarmctl service rm former
    await 'last words' eval 'cat h2/data/task-logs/*/json.log'
}

create_source() { swarmctl stack follow --git "$1" --branch main --every 1h blog; }

create_release_key() { swarmctl swarm release-key add RWQY2+k+S1eBpbmdAJA7VTMBGaxWDfdfyfsUbQjPH27vpn3wqHH06y0t; }

# Prints a scope and a command on each line. A restored snapshot must show the scope `swarm` too.
questions() {
    local json='--format json'

    echo "nodes swarmctl node inspect $json h1 h2 h3"
    echo "nodes swarmctl info $json | jq .Swarm"
    echo "nodes h2 info $json | jq .Swarm"
    echo "swarm swarmctl swarm join-token -q worker"
    echo "swarm swarmctl swarm ca"
    echo "swarm swarmctl network inspect $json net sealed late"
    echo "swarm swarmctl service inspect $json $(swarmctl service ls -q | xargs)"
    echo "swarm swarmctl task inspect $json $(swarmctl task ls -q | xargs)"
    since 2 || return 0

    echo "swarm swarmctl secret inspect $json password"
    echo "swarm swarmctl config inspect $json settings"
    echo "nodes swarmctl service logs --raw once"
    echo "nodes docker container inspect mine"
    echo "nodes docker logs mine"
    echo "nodes docker network inspect own"
    echo "nodes docker volume inspect data-1 notes scratch shelved"
    since 3 || return 0

    echo "swarm swarmctl stack ls $json"
    echo "swarm swarmctl stack history $json shop"
    echo "swarm swarmctl route ls $json"
    echo "swarm swarmctl route ca"
    echo "swarm swarmctl token ls $json"
    echo "swarm swarmctl context ls $json"
    echo "swarm swarmctl image ls --swarm $json"
    since 4 || return 0

    echo "swarm swarmctl stack show shop"
    echo "swarm swarmctl oidc inspect"
    echo "swarm swarmctl notify ls $json"
    echo "nodes swarmctl swarm upgrade --status"
    echo "nodes swarmctl backup target ls $json"
    echo "swarm swarmctl backup target key offsite"
    echo "swarm swarmctl backup schedule ls $json"
    echo "swarm swarmctl backup ls $json"
    echo "swarm swarmctl volume operation ls --all $json"
    echo "nodes swarmctl volume ls --all-nodes $json"
    echo "nodes swarmctl volume standby ls $json"
    echo "nodes swarmctl volume copy ls $json"
    since 5 || return 0

    echo "swarm swarmctl stack follow ls $json"
    echo "swarm swarmctl swarm release-key ls"
    echo "nodes swarmctl volume history $json data-1"
    echo "nodes swarmctl service logs --raw former"
}
