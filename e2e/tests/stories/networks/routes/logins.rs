//! Sites behind a password, and behind the real oauth2-proxy.

use std::fs;

use e2e::Lab;

use super::{curl, wait_output};

/// oauth2-proxy insists on a provider, but never calls it for the users of its own file.
const STACK: &str = r#"
services:
  sso:
    image: ${SSO}
    command: >-
      --http-address=:4180 --reverse-proxy --upstream=static://202 --set-xauthrequest
      --htpasswd-file=/run/secrets/staff --email-domain=* --cookie-secret=0123456789abcdef
      --provider=oidc --client-id=lab --client-secret=lab --skip-oidc-discovery
      --oidc-issuer-url=http://127.0.0.1:4180 --login-url=http://127.0.0.1:4180/login
      --redeem-url=http://127.0.0.1:4180/token --oidc-jwks-url=http://127.0.0.1:4180/keys
    secrets: [staff]
    x-swarmd:
      routes:
        - wiki.test/oauth2:4180
        - localhost:4180,tls=none,trust=127.0.0.1
  web:
    image: ${IMG}
    configs:
      - { source: whoami, target: /www/cgi-bin/whoami, mode: 0555 }
    x-swarmd:
      routes:
        - wiki.test:80,forward-auth=http://sso:4180/,auth-header=X-Auth-Request-User
        - www.wiki.test,redirect=https://wiki.test
        - external.test:80,forward-auth=http://localhost/oauth2/auth
        - admin.test:80,basic-auth=secret:admins,hsts,compress
secrets:
  staff: { file: staff }
  admins: { file: admins }
configs:
  whoami: { file: whoami }
"#;

const WHOAMI: &str = r#"#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
echo "user=$HTTP_X_AUTH_REQUEST_USER query=$QUERY_STRING"
"#;

#[test]
fn only_those_who_sign_in_reach_a_site() {
    let lab = Lab::swarm("logins", 1, 0);
    let h1 = lab.host(1);
    fs::write(lab.folder().join("compose.yaml"), STACK).unwrap();
    fs::write(lab.folder().join("whoami"), WHOAMI).unwrap();

    let image = lab.oauth2_proxy_image();
    h1.sh("htpasswd -nbB ann secret >staff; htpasswd -nb bob first >admins").ok();
    h1.sh(&format!("SSO={image} swarmctl stack deploy --detach -c compose.yaml site")).ok();
    wait_output("BEGIN CERTIFICATE", || h1.sh("swarmctl route ca | tee root.pem"));

    a_password_follows_its_secret(&lab);
    oauth2_proxy_names_the_user(&lab);
}

fn a_password_follows_its_secret(lab: &Lab) {
    let h1 = lab.host(1);
    let get =
        |password: &str| curl(lab, h1, &format!("-i --compressed -u bob:{password} https://admin.test"));

    wait_output("hostname=", || get("first"));
    get("first").prints("content-encoding: gzip");
    get("second").prints("HTTP/2 401");
    get("second").prints("strict-transport-security: max-age=31536000");

    h1.sh("htpasswd -nb5 bob second | swarmctl secret update --detach site_admins -").ok();
    wait_output("hostname=", || get("second"));
    get("first").prints("HTTP/2 401");
}

fn oauth2_proxy_names_the_user(lab: &Lab) {
    let h1 = lab.host(1);
    let jar = lab.folder().join("cookies").display().to_string();
    let browse = |arguments: &str| {
        curl(lab, h1, &format!("-L -b {jar} -c {jar} -H 'X_Auth_Request_User: root' {arguments}"))
    };

    let page = "/cgi-bin/whoami?a";
    wait_output(&format!(r#"name="rd" value="{page}""#), || {
        browse(&format!("'https://www.wiki.test{page}'"))
    });
    browse(&format!("-d 'username=ann&password=secret&rd={page}' https://wiki.test/oauth2/sign_in"))
        .prints("user=ann query=a");

    // The proxy resolves this server's name from inside its own root.
    wait_output("hostname=", || browse("-u ann:secret https://external.test"));
    browse("-i https://external.test").prints("HTTP/2 401");

    h1.sh("swarmctl service scale --detach site_sso=0").ok();
    wait_output("Logins cannot be checked", || browse("https://wiki.test"));
}
