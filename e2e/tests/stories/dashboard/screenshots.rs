//! Takes a picture of every page, for `make screenshots`.

use std::path::Path;

use e2e::{Lab, TIMEOUT, wait};

use super::{log_in, visit};

const SET_UP: &str = r#"
    export REGISTRY=${IMG%/*}
    docker pull $IMG
    for name in storefront:2.4.0 storefront:2.4.1 orders-api:1.12.0 orders-api:1.13.0 redis:8 postgres:18 mailer:0.9.3 ranker:3.1; do
        docker tag $IMG $REGISTRY/$name && docker push $REGISTRY/$name
    done
    swarmctl stack deploy -c shop.yaml shop
    swarmctl service create -d --name recommendations --constraint node.labels.gpu==true $REGISTRY/ranker:3.1
    swarmctl task exec shop_db df -h
    swarmctl token create --role operator --stack shop --expires 30d ci > ci.token
    swarmctl -H https://192.168.77.11 --token-file ci.token stack rm billing || true"#;
const CHANGES: [&str; 2] = [
    "sed -i 's/1.12.0/1.13.0/; s/256M/384M/; s/gift_cards = false/gift_cards = true/' shop.yaml
     REGISTRY=${IMG%/*} swarmctl -H https://192.168.77.11 --token-file ci.token stack deploy -c shop.yaml shop",
    "swarmctl token create --role operator ada > ada.token
     swarmctl -H https://192.168.77.11 --token-file ada.token stack env --stack shop LOG_LEVEL=debug",
];
/// Visitors come in waves, and become more.
const LOAD: &str = r#"for second in $(seq 900); do
        rate=$(awk -v t=$second 'BEGIN { print int(15 + (t < 100 ? t : 100) / 2.5 + 7 * sin(t / 7)) }')
        curl -sk --noproxy '*' --resolve shop.internal:443:192.168.77.11 "https://shop.internal/?[1-$rate]" > /dev/null
        curl -s --noproxy '*' --rate $rate/s "http://192.168.77.11:8080/?[1-$rate]" > /dev/null
    done"#;
const PAGES: &[(&str, &str, &str)] = &[
    ("overview", "/", "need"),
    ("nodes", "/nodes", "worker"),
    ("node", "/nodes/h4", "Drain"),
    ("stacks", "/stacks", "Healthy services"),
    ("stack", "/stacks/shop", "Sites"),
    ("variables", "/stacks/shop/variables", "LOG_LEVEL"),
    ("file", "/stacks/shop/file", "stop_grace_period"),
    ("history", "/stacks/shop/history?revision=2", "Changes from"),
    ("rollback", "/stacks/shop/history?action=rollback&value=1", "Restarts"),
    ("secrets", "/secrets", "Used by"),
    ("config", "/configs/shop_features", "gift_cards"),
    ("images", "/images", "Images"),
    ("disks", "/disks", "h4"),
    ("tokens", "/tokens", "Tokens"),
    ("route", "/routes/shop.internal", "GET"),
    ("services", "/services", "recommendations"),
    ("service", "/services/shop_web", "tasks replaced"),
    ("action", "/services/shop_api?action=scale&value=2", "This stops"),
    ("networks", "/networks?from=shop_api&to=shop_db&port=5432", "is broken"),
    ("routes", "/routes", "shop.internal"),
    ("network", "/networks/shop_front", "publishes"),
    ("logs", "/logs?service=shop_web", "GET"),
    ("events", "/events", "Object"),
    ("audit", "/audit", "refused"),
    ("missing", "/services/gone", "Not found"),
];

#[test]
#[ignore = "takes minutes: `make screenshots`"]
fn of_every_page() {
    let mut lab = Lab::swarm_with("screenshots", 3, 2, "--dispatcher-heartbeat 2s");
    lab.add_host();
    let (h1, laptop) = (lab.host(1), lab.host(6));
    std::fs::write(lab.folder().join("shop.yaml"), include_str!("showcase.yaml")).unwrap();
    h1.sh(SET_UP).ok();
    let _load = laptop.start_program("sh", &["-c", LOAD]);
    for change in CHANGES {
        h1.sh(change).ok();
    }
    wait("a history", 5 * TIMEOUT, || {
        let history = h1.sh("swarmctl service stats --history 15m shop_web").ok();
        if history.lines().count() > 36 { Ok(()) } else { Err(history) }
    });
    h1.sh("swarmctl service update -d --update-delay 1h --update-parallelism 2 --image ${IMG%/*}/storefront:2.4.1 shop_web").ok();
    let (browser, folder) = (log_in(laptop, h1), Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots"));
    std::fs::create_dir_all(&folder).unwrap();
    for (variant, scheme, width) in
        [("light", "light", 1360), ("dark", "dark", 1360), ("phone", "light", 390)]
    {
        browser.prefer(scheme);
        browser.resize(width, 900);
        for (name, address, text) in PAGES {
            visit(&browser, address, "#app", text);
            browser.save_screenshot(&folder.join(format!("{name}-{variant}.png")));
        }
    }
}
