use super::*;

#[test]
fn spellings_of_one_route_are_equal() {
    for text in [
        "Shop.Example.COM./api/:80,STICKY",
        "https://shop.example.com:80/api/*, sticky=True ,tls=ACME,timeout=1m",
    ] {
        assert_eq!(text.parse::<Route>().unwrap().to_string(), "shop.example.com/api:80,sticky");
    }
}

#[test]
fn internal_names_are_not_sent_to_a_public_ca() {
    for text in ["wiki:80", "wiki.internal:80", "*.home.arpa:80"] {
        assert_eq!(text.parse::<Route>().unwrap().tls, Tls::Internal);
    }
}

#[test]
fn an_error_names_the_wrong_part() {
    for (text, part) in [
        ("shop.example.com", "port"),
        ("10.0.0.1:80", "host name"),
        ("bücher.example:80", "xn--"),
        ("*.example.com:80,tls=acme", "wildcard"),
        ("http://shop:80", "tls=none"),
        ("shop/a/../b:80", "path"),
        ("shop:80,stiky", "options"),
        ("shop:80,timeout=0s", "timeout"),
        ("*:80,tls=internal", "catch-all"),
        ("shop:80,basic-auth=admin:hash", "secret:NAME"),
        ("shop:80,basic-auth=secret:a,basic-auth=secret:b", "once"),
        ("shop:80,basicauth=u", "secret:NAME"),
        ("shop:80,basicauth=secret:a,basic-auth=secret:b", "once"),
        ("shop:80,allow=", "subnet"),
        ("shop:80,allow=\",\"", "subnet"),
        ("shop:80,allow=10.0.0.0/8,10.1.0.0/16", "Repeat"),
        ("shop:80,forward-auth=http://me:pw@auth/", "URL"),
        ("shop:80,forward-auth=https://auth/", "http://"),
        ("shop:80,forward-auth=http://auth,auth-header=*", "name of a header"),
        ("shop:80,auth-header=Remote-User", "forward-auth"),
        ("shop:80,auth-keep-method", "forward-auth"),
        ("shop:80,trust-header=X-Forwarded-Host", "trust together"),
        ("shop:80,trust=10.0.0.1,trust-header=Remote-User", "forwarding header"),
        ("shop:80,cors", "origin"),
        ("shop:80,cors=app.example.com", "origin"),
        ("shop:80,cors=https://app.example.com/page", "without a path"),
        ("shop:80,cors=*,cors-credentials", "any site"),
        ("shop:80,cors=*,cors-methods=*", "Leave the option out"),
        ("shop:80,cors=*,cors-max-age=2d", "24h"),
        ("shop:80,cors-credentials", "cors=ORIGIN"),
        ("shop:80,rate-limit=0/s", "requests"),
        ("shop:80,burst=5", "rate-limit"),
        ("shop:80,max-body=0", "size"),
        ("shop,redirect=//other.test", "URL or a path"),
        ("shop,redirect=/a,redirect-status=200", "301"),
        ("shop,redirect=https://w.test/$1", "placeholders"),
        ("shop,redirect=https://$host$request_uri", "placeholders"),
        ("shop,redirect=https://w.test{uri}", "placeholders"),
        ("shop,redirect=/a,sticky", "no task"),
        ("shop:80,request-header=Content_Length:1", "another header"),
        ("shop:80,request-header=A:b\r\nC:d", "ASCII"),
        ("shop:80,\"response-header=A:b,allow=10.0.0.1", "closing"),
        ("shop:80,tls=none,hsts", "HTTPS"),
        ("shop:80,maintenance-allow=10.0.0.1", "together"),
        ("shop:443,tls=passthrough,basic-auth=secret:a", "encrypted"),
        ("shop/a:443,tls=passthrough", "no path"),
        ("shop:80,http-port=81", "passthrough"),
        ("shop:80,weight=1001", "weight"),
    ] {
        assert!(text.parse::<Route>().unwrap_err().0.contains(part), "{text}");
    }
}

#[test]
fn options_are_read_in_any_order_and_spelling() {
    for (given, printed) in [
        ("Burst=7,rate_limit=60 / MIN", "rate-limit=60/m,burst=7"),
        ("basicauth=secret:u,maxBody=1MiB", "basic-auth=secret:u,max-body=1MiB"),
        (r#"allow="10.0.0.0/8, 10.1.1.1""#, "allow=10.0.0.0/8,allow=10.1.1.1"),
        (r#""auth-header=A,B",forwardAuth=http://a/"#, "forward-auth=http://a/,auth-header=A,auth-header=B"),
        ("corsMaxAge=600,cors=HTTPS://App.Test:443/", "cors=https://app.test,cors-max-age=10m"),
        (
            r#"cors=tauri://localhost,cors-methods="put, Get""#,
            "cors=tauri://localhost,cors-methods=PUT,cors-methods=GET",
        ),
        ("hsts-preload,hsts=31536000", "hsts,hsts-preload"),
        ("max-body=10mb,proxy-protocol=2", "max-body=10MiB,proxy-protocol"),
        ("forward-auth=HTTP://auth:80?a=b", "forward-auth=http://auth/?a=b"),
        ("maintenance=false,maintenance-allow=10.0.0.1,log", "log"),
        (r#"response-header="Vary: a, b""#, r#""response-header=Vary:a, b""#),
        (r#"response-header=Alt-Svc:h2=":443""#, r#""response-header=Alt-Svc:h2="":443""""#),
    ] {
        let route: Route = format!("shop:80,{given}").parse().unwrap();
        assert_eq!(route.to_string(), format!("shop:80,{printed}"));
    }
}

#[test]
fn a_list_is_split_only_between_routes() {
    let routes = ["a:1 , log,\r\n sticky", r#"b:2,"response-header=A: b c""#, "c:3"];
    assert_eq!(Route::split_list(&format!(" {}\n", routes.join("\t "))), routes);
}

#[test]
fn only_a_name_without_a_dot_is_a_service() {
    for (host, service) in [
        ("sso_auth", Some("sso_auth")),
        ("auth.test", None),
        ("localhost", None),
        ("10.0.0.1", None),
        ("[::1]", None),
    ] {
        assert_eq!(format!("http://{host}/").parse::<AuthUrl>().unwrap().service(), service);
    }
}
