//! The real Traefik behind the routes, while its sites move over.

use e2e::{Lab, TIMEOUT, wait};

use super::acme::Ca;
use super::{curl, wait_output};

/// The address from which `curl` connects.
const CLIENT: &str = "192.168.77.1";

/// The header by which a response shows that it has passed Traefik.
const VIA_TRAEFIK: &str = "via: traefik";

/// The binary is mounted, since an image of its size takes long to build. It needs only the dynamic loader.
const EDGE: &str = r#"
services:
  traefik:
    image: ${IMG}
    entrypoint: /traefik
    command:
      - --global.checknewversion=false
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.network=edge_default
      - --providers.swarm.refreshseconds=1
      - --providers.providersthrottleduration=100ms
      - --entrypoints.web.address=:80
      - --entrypoints.web.proxyprotocol.trustedips=169.254.192.0/18
      - --entrypoints.websecure.address=:443
      - --entrypoints.websecure.proxyprotocol.trustedips=169.254.192.0/18
      - --certificatesresolvers.http.acme.caserver=${CA}
      - --certificatesresolvers.http.acme.keytype=EC256
      - --certificatesresolvers.http.acme.httpchallenge.entrypoint=web
      - --certificatesresolvers.alpn.acme.caserver=${CA}
      - --certificatesresolvers.alpn.acme.keytype=EC256
      - --certificatesresolvers.alpn.acme.tlschallenge=true
    environment:
      LEGO_CA_CERTIFICATES: /pebble.pem
    volumes:
      - ${TRAEFIK}:/traefik:ro
      - ${LOADER}:${LOADER}:ro
      - ${PWD}/pebble.pem:/pebble.pem:ro
      - /var/run/docker.sock:/var/run/docker.sock
    stop_grace_period: 1s
    x-swarmd:
      routes:
        - "*:443,tls=passthrough,http-port=80,proxy-protocol"
"#;

#[test]
fn sites_move_from_traefik_one_by_one() {
    let lab = Lab::swarm("traefik", 1, 0);
    let h1 = lab.host(1);
    let ca = Ca::new(&lab);
    let _pebble = ca.start(3600);

    std::fs::write(lab.folder().join("edge.yaml"), EDGE).unwrap();
    h1.sh(&format!(
        "swarmctl swarm update --acme-email ops@example.com
         export CA=https://{}:14000/dir TRAEFIK=$(realpath $(command -v traefik))
         export LOADER=$(ldd /bin/sh | grep -o '/lib[^ ]*/ld-[^ ]*')
         swarmctl stack deploy --detach -c edge.yaml edge",
        h1.addr()
    ))
    .ok();
    wait_output("404 page not found", || curl(&lab, h1, "http://shop.example.com"));

    // Traefik answers its own challenges, on both ports.
    create_site(&lab, "shop", "http");
    create_site(&lab, "blog", "alpn");
    for site in ["shop", "blog"] {
        wait_output(VIA_TRAEFIK, || curl(&lab, h1, &format!("-fi https://{site}.example.com")));
    }

    h1.sh("swarmctl service update -d --route-add shop.example.com:80 shop").ok();
    wait("the move, without a failed request", TIMEOUT, || {
        let answer = curl(&lab, h1, "-fi https://shop.example.com").ok();
        if answer.contains(VIA_TRAEFIK) { Err(answer) } else { Ok(()) }
    });
    curl(&lab, h1, "-fi https://blog.example.com").prints(VIA_TRAEFIK);

    h1.sh("swarmctl service update -d --route-add wiki.internal/api:80 shop 2>&1")
        .prints("the other paths of wiki.internal no longer reach edge_traefik");

    a_default_certificate_and_a_balancer_stand_in_front(&lab);
}

/// Traefik lets only the client's own address in. The internal route puts the tasks on the ingress network.
fn create_site(lab: &Lab, name: &str, resolver: &str) {
    let create = format!(
        "swarmctl service create -d --name {name} --network edge_default --route {name}.internal:80 \
           -l traefik.enable=true \
           -l 'traefik.http.routers.{name}.rule=Host(`{name}.example.com`)' \
           -l traefik.http.routers.{name}.tls.certresolver={resolver} \
           -l traefik.http.routers.{name}.middlewares={name}-allow,{name}-via \
           -l traefik.http.middlewares.{name}-allow.ipallowlist.sourcerange={CLIENT} \
           -l traefik.http.middlewares.{name}-via.headers.customresponseheaders.via=traefik \
           -l traefik.http.services.{name}.loadbalancer.server.port=80 $IMG"
    );
    lab.host(1).sh(&create).ok();
}

/// The proxy now terminates TLS for the blog, and verifies Traefik's certificate.
fn a_default_certificate_and_a_balancer_stand_in_front(lab: &Lab) {
    let h1 = lab.host(1);
    h1.sh(&format!(
        "swarmctl config create public-ca root.pem
         openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out root.pem \
           -subj /CN=origin -addext 'subjectAltName=DNS:*.example.com' 2>/dev/null
         cat key.pem root.pem | swarmctl secret create origin -
         swarmctl swarm update --default-certificate secret:origin --proxy-protocol-from {CLIENT}
         swarmctl service update -d --route-rm '*' \
           --route-add '*:443,task-tls=config:public-ca,proxy-protocol=v1' edge_traefik"
    ))
    .ok();

    wait_output(VIA_TRAEFIK, || curl(lab, h1, "-fi --haproxy-protocol https://blog.example.com"));
    assert!(!curl(lab, h1, "https://blog.example.com").succeeded());
}
