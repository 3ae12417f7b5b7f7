use super::{assert_refused, assert_routes, converted};

#[test]
fn cors_without_an_origin_grants_no_preflight() {
    let with = |labels: &str| converted(&format!("m.headers.accessControlAllowMethods=PUT; {labels}"), "");
    let grant = "headers.customResponseHeaders.Access-Control-Allow-Headers=*";
    let refusing = "a.org:80,response-header=-Access-Control-Allow-Methods,\
                    response-header=-Access-Control-Allow-Headers,\
                    response-header=-Access-Control-Allow-Private-Network";

    assert_routes(&with("m.headers.accessControlMaxAge=100"), refusing);
    assert_routes(&with(&format!("m.{grant}")), refusing);
    assert_routes(&with(&format!("http.middlewares.n.{grant}; r.a.middlewares=m,n")), refusing);
    assert_routes(&converted("m.headers.accessControlMaxAge=0", ""), "a.org:80");

    assert_refused(&with(&format!("http.middlewares.n.{grant}; r.a.middlewares=n,m")), "earlier middleware");
}

#[test]
fn origins_and_their_grants_become_options() {
    for (settings, expected) in [
        (
            "AllowOriginList=https://b.org,c.org AllowMethods=PUT AllowHeaders=X-Token ExposeHeaders=X-Page \
             AllowCredentials=true MaxAge=100",
            "cors=https://b.org,\"cors-methods=GET,HEAD,POST,PUT\",cors-headers=X-Token,cors-expose=X-Page,\
             cors-credentials,cors-max-age=100s",
        ),
        ("AllowOriginList=https://b.org,* AllowCredentials=true AllowMethods=* AllowHeaders=*", "cors=*"),
        (
            r"AllowOriginListRegex=^https://b\.org$,^https://.+\.b\.org$",
            "cors=https://b.org,\"cors-methods=GET,HEAD,POST\",cors-headers=Accept",
        ),
    ] {
        let labels =
            Vec::from_iter(settings.split(' ').map(|setting| format!("m.headers.accessControl{setting}")));
        let conversion = converted(&labels.join("; "), "");
        assert_eq!(conversion.routes, [format!("a.org:80,{expected}").parse().unwrap()], "{conversion:?}");
    }
}
