//! Chromium calls an API behind a password from the page of another host name.

use e2e::Lab;
use e2e::browser::Browser;

use super::{curl, wait_output};

#[test]
fn a_page_of_an_allowed_origin_calls_an_api_behind_a_login() {
    let mut lab = Lab::swarm("cors", 1, 0);
    lab.add_host();
    let h1 = lab.host(1);
    h1.sh("htpasswd -nb ann secret | swarmctl secret create users -
           swarmctl service create -d --name web --route app.test:80 --route other.test:80 \
               --route api.test:80,basic-auth=secret:users,cors=https://app.test,cors-credentials $IMG")
        .ok();
    wait_output("BEGIN CERTIFICATE", || h1.sh("swarmctl route ca | tee root.pem"));
    for host in ["app.test", "other.test", "api.test"] {
        wait_output("hostname=", || curl(&lab, h1, &format!("-u ann:secret https://{host}")));
    }

    // The header `Authorization` makes the browser send a preflight request.
    let browser = Browser::start_with_names(lab.host(2), &h1.addr().to_string());
    let call = |password: &str, credentials: &str| {
        browser.eval(&format!(
            "const headers = {{ Authorization: 'Basic ' + btoa('ann:{password}') }};
             return fetch('https://api.test/', {{ headers, credentials: '{credentials}' }})
                 .then(response => response.status, error => error.name)"
        ))
    };

    browser.open("https://app.test");
    assert_eq!(call("secret", "include"), 200);
    assert_eq!(call("wrong", "omit"), 401);

    browser.open("https://other.test");
    assert_eq!(call("secret", "omit"), "TypeError");
}
