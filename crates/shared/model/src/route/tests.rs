//! Parsing and validation of routes, their settings and floating addresses.

use super::*;
use crate::actor::{Grant, UserRole};
use crate::address::AddressSpec;
use crate::routing::{LETS_ENCRYPT, RoutingSettings};
use crate::task::NetworkAttachment;
use crate::{ClusterSpec, Mode, user, validate};
use std::sync::Arc;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_iter(pairs.iter().map(|(k, v)| ((*k).into(), (*v).into())))
}

fn service(routes: Vec<Route>) -> ServiceSpec {
    let mut spec = ServiceSpec {
        name: "web".into(),
        routes,
        ..ServiceSpec::default()
    };
    Arc::make_mut(&mut spec.task).container.image = "web".into();
    spec
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, validate::Invalid>, text: &str) {
    let said = result.expect_err(text).0;
    assert!(said.contains(text), "{said:?} instead of {text:?}");
}

#[test]
fn every_option_is_read() {
    let text = r#"HTTPS://Shop.Example.com./Api/, port=80,protocol=h2c,strip,sticky=true,hsts,compress,log,allow=10.1.2.3/8,allow=::1,auth=users,cert=tls,"header=Vary: a, ""b""",header=Server:,canary=5%"#;
    let secret = |name: &str| {
        Some(RouteSecret {
            name: name.into(),
            id: None,
        })
    };
    let expected = Route {
        ready: None,
        ready_seconds: None,
        name: "api".into(),
        https: true,
        host: "shop.example.com".into(),
        path: "/Api".into(),
        port: 80,
        h2c: true,
        redirect: None,
        strip: true,
        sticky: true,
        hsts: true,
        compress: true,
        log: true,
        allow: vec!["10.0.0.0/8".parse().unwrap(), "::1/128".parse().unwrap()],
        auth: secret("users"),
        cert: secret("tls"),
        internal: false,
        headers: labels(&[("vary", r#"a, "b""#), ("server", "")]),
        canary: Some(5),
        ..Route::default()
    };
    assert_eq!(expected.url(), "https://shop.example.com/Api");
    assert_eq!(Route::parse("api", text), Ok(expected));
    let redirect =
        Route::parse("", "https://*.a.b/,redirect=https://c.d/,issuer=internal").unwrap();
    assert_eq!((redirect.key(), redirect.internal), ("*.a.b".into(), true));
    assert_eq!(redirect.redirect.unwrap(), "https://c.d");
}

#[test]
fn the_options_for_traefik_s_stacks_are_read_written_and_checked() {
    let text = "http://a.b/x,port=1,protocol=https,rewrite=/y,redirect-exact=/x/:https://c.d/?e,max-body=2048,rate=5/m,burst=9,forward-auth=in@sso:9091/v?a=b,auth-header=remote-user";
    let route = Route::parse("", &text.replace("2048", "2k").replace("remote", "Remote")).unwrap();
    assert_eq!(route.text(), text);
    assert_eq!(
        route.forward_auth.unwrap().server("own"),
        ("sso".into(), "sso_in".into())
    );
    for (options, reason) in [
        ("rewrite=/", "strip removes"),
        ("rewrite=/y,strip", "one of them"),
        ("rewrite=/y/../z", "empty segment"),
        ("redirect-exact=/xy:/z", "within /x"),
        ("redirect-exact=/x:/x", "another path"),
        ("redirect-exact=/x:z", "another path"),
        ("max-body=0", "such as 10m"),
        ("rate=5", "N/s"),
        ("burst=5", "rate=10/s"),
        ("auth-header=a", "forward-auth needs"),
        ("forward-auth=http://in:1/", "SERVICE:PORT"),
        ("forward-auth=in:1/a b", "URL-encoded"),
        ("forward-auth=in:1,auth=users", "remove one"),
        (
            "forward-auth=in:1,auth-header=Content-Length",
            "cannot pass",
        ),
    ] {
        refused(
            Route::parse("", &format!("http://a.b/x,port=1,{options}")),
            reason,
        );
    }
}

#[test]
fn old_tasks_keep_forward_authentication_until_they_are_replaced() {
    let [open, guarded] = ["", ",forward-auth=in:1"]
        .map(|it| vec![Route::parse("", &format!("http://a.b,port=1{it}")).unwrap()]);
    for (new, old) in [(&open, &guarded), (&guarded, &open)] {
        assert_eq!(while_waiting(new, old), guarded);
        assert_eq!(old[0].under(&new[0]), guarded[0]);
    }
}

#[test]
fn mistakes_are_refused_with_their_reason() {
    for (text, reason) in [
        ("", "must begin with https://"),
        ("a.b,port=1", "must begin with https://"),
        ("https://,port=1", "1 to 253"),
        ("https://bücher.de,port=1", "punycode"),
        ("https://192.0.2.1,port=1", "IP address"),
        ("https://[::1],port=1", "IP address"),
        ("https://a.b:8443,port=1", "cannot have a port"),
        ("https://me:pw@a.b,port=1", "auth=SECRET"),
        ("https://a.*.b,port=1", "not a host name"),
        ("https://*,port=1", "not a host name"),
        ("https://a..b,port=1", "not a host name"),
        ("https://-a.b,port=1", "not a host name"),
        ("https://a.b/x/../y,port=1", "'..'"),
        ("https://a.b/.,port=1", "'..'"),
        ("https://a.b//,port=1", "empty segment"),
        ("https://a.b/x//y,port=1", "empty segment"),
        ("https://a.b/%2e,port=1", "cannot contain '%'"),
        ("https://a.b/x;y,port=1", "cannot contain ';'"),
        ("https://a.b/x/*,port=1", "plain prefix"),
        ("https://a.b?x,port=1", "query"),
        ("https://a.b", "add port=N"),
        ("https://a.b,port=0", "1 to 65535"),
        ("https://a.b,port=65536", "1 to 65535"),
        ("https://a.b,port=1,port=2", "twice"),
        ("https://a.b,prot=1", "the options are port, protocol"),
        ("https://a.b,port=1,protocol=grpc", "h2c"),
        ("https://a.b,port=1,hsts=yes", "hsts=true"),
        ("https://a.b,port=1,allow=all", "CIDR"),
        ("https://a.b,port=1,auth", "name of a secret"),
        ("https://a.b,port=1,canary=5", "N%"),
        ("https://a.b,port=1,canary=101%", "100%"),
        ("https://a.b,port=1,issuer=acme", "issuer=internal"),
        ("https://a.b,port=1,cert=c,issuer=internal", "remove one"),
        (
            "http://a.b,port=1,hsts",
            "need a URL that begins with https",
        ),
        (
            "http://a.b,port=1,cert=c",
            "need a URL that begins with https",
        ),
        (
            "http://a.b,port=1,issuer=internal",
            "need a URL that begins with https",
        ),
        ("https://a.b,port=1,redirect=https://c.d", "reaches no task"),
        ("https://a.b,redirect=c.d", "needs a URL"),
        ("https://a.b,redirect=https://c.d/\r\nx", "needs a URL"),
        ("https://a.b,redirect=https://a.b/", "to itself"),
        ("https://a.b,port=1,header=A", "Name:value"),
        (
            "https://a.b,port=1,header=A b:c",
            "not the name of a header",
        ),
        ("https://a.b,port=1,header=A:b\r\nC:d", "printable"),
        ("https://a.b,port=1,header=A:b,header=a:c", "twice"),
        ("https://a.b,port=1,header=Content-Length:0", "framing"),
        ("https://a.b,port=1,header=Connection:close", "framing"),
        (
            r#"https://a.b,port=1,header="A:b,c""#,
            "quote a whole option",
        ),
        (r#"https://a.b,port=1,"header=A:b"#, "quote a whole option"),
    ] {
        refused(Route::parse("x", text), reason);
        refused(Route::parse("x", text), "route starling.route.x: ");
    }
    let long = |text: String| Route::parse("", &text);
    refused(
        long(format!("http://a/{},port=1", "x".repeat(1024))),
        "1024 bytes",
    );
    refused(
        long(format!("http://a,port=1{}", ",allow=::1".repeat(129))),
        "at most 128",
    );
    refused(
        long(format!("http://a,port=1,header=a:{}", "x".repeat(8192))),
        "8192 bytes",
    );
}

#[test]
fn labels_set_routes_that_agree() {
    let of = |first: &str, second: &str| {
        of_labels(&labels(&[
            ("starling.route", first),
            ("starling.route.b", second),
            ("starling.router", "x"),
        ]))
    };
    let spec = service(of("https://a.b,port=9", "http://a.b/x,port=8").unwrap());
    assert_eq!(
        Vec::from_iter(spec.routes.iter().map(|it| &it.name)),
        ["", "b"]
    );
    assert_eq!(spec.routed_ports(), [8, 9]);
    refused(
        of("https://a.b,port=1", "http://A.b/,port=2"),
        "two routes are for a.b",
    );
    refused(
        of("https://a.b,port=1", "https://a.b/x,port=1,cert=c"),
        "one certificate",
    );
    refused(
        of_labels(&labels(&[("starling.route.", "http://a,port=1")])),
        "needs a name",
    );
    let label = |n| {
        (
            format!("starling.route.{n}"),
            format!("http://a/{n},port=1"),
        )
    };
    refused(
        of_labels(&(0..=MAX_ROUTES_PER_SERVICE).map(label).collect()),
        "at most 256 routes",
    );
}

#[test]
fn specs_are_validated_without_labels() {
    let route = Route::parse("", "https://a.b,port=1").unwrap();
    let with = |edit: fn(&mut ServiceSpec)| {
        let mut spec = service(vec![route.clone()]);
        edit(&mut spec);
        validate::service(&spec)
    };
    assert_eq!(with(|_| ()), Ok(()));
    refused(with(|it| it.routes[0].host = "A.b".into()), "lower-case");
    refused(with(|it| it.routes[0].path = "/x/".into()), "empty segment");
    refused(with(|it| it.routes[0].path.clear()), "begin with a slash");
    refused(
        with(|it| it.routes[0].headers = labels(&[("Upgrade", "")])),
        "not the name",
    );
    refused(with(|it| it.routes.push(it.routes[0].clone())), "twice");
    refused(with(|it| it.mode = Mode::GlobalJob), "a job cannot");
    let on_host = |it: &mut ServiceSpec| {
        let host = NetworkAttachment {
            target: "host".into(),
            ..NetworkAttachment::default()
        };
        Arc::make_mut(&mut it.task).networks.push(host);
    };
    refused(with(on_host), "host's network");
    assert_eq!(
        with(|it| it.labels = labels(&[(UNHEALTHY_LABEL, RESTART)]).into()),
        Ok(())
    );
    refused(
        with(|it| it.labels = labels(&[(UNHEALTHY_LABEL, "x")]).into()),
        "unready or restart",
    );
}

#[test]
fn fuzz_accepted_routes_are_safe_to_serve() {
    const URLS: [&str; 4] = ["https://a.b", "http://*.a/b", "https://a.b/c/d", "https://"];
    const PIECES: [&str; 22] = [
        "/",
        ".",
        "..",
        "%",
        ";",
        "é",
        "A",
        ":",
        "*",
        "\"",
        "\"\"",
        ",",
        " ",
        "\n",
        "\0",
        "=",
        ",hsts",
        ",header=a:",
        ",\"header=b:",
        ",auth=u",
        ",allow=::/0",
        ",redirect=http://c",
    ];
    test_support::fuzz(20_000, |seed| {
        let mut state = seed;
        let mut below = |limit: usize| {
            state = (state ^ (state >> 29))
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % limit
        };
        let mut text = format!("{},port=1", URLS[below(URLS.len())]);
        for _ in 0..below(5) {
            let at = below(2 * text.len()).min(text.len());
            if text.is_char_boundary(at) {
                text.insert_str(at, PIECES[below(PIECES.len())]);
            }
        }
        let Ok(route) = Route::parse("", &text) else {
            return false;
        };
        let key = route.key();
        assert!(key.bytes().all(|b| b.is_ascii_graphic()), "{text:?}");
        assert!(
            !["%", ";", "//", "/./", "/../"]
                .iter()
                .any(|it| format!("{key}/").contains(it)),
            "{text:?}"
        );
        assert!(
            !route
                .headers
                .values()
                .any(|it| it.contains(char::is_control)),
            "{text:?}"
        );
        let again = Route::parse("", &format!("\"{}\",port=1", route.url())).unwrap();
        assert_eq!((again.host, again.path), (route.host, route.path));
        true
    });
}

#[test]
fn only_names_that_a_ca_can_validate_are_public() {
    assert!(is_public("shop.example.com") && is_public("test.org"));
    for host in [
        "web",
        "a.localhost",
        "a.internal",
        "nas.home.arpa",
        "*.example.com",
    ] {
        assert!(!is_public(host), "{host}");
    }
}

#[test]
fn grants_cover_the_names_below_a_wildcard() {
    let grant = |hosts: &[&str]| Grant {
        stacks: ["shop".into()].into(),
        hosts: hosts.iter().map(|it| (*it).into()).collect(),
        ..Grant::of(UserRole::Deployer)
    };
    let wide = grant(&["*.a.b", "c.d"]);
    assert_eq!(validate::user("ci", &wide), Ok(()));
    for host in ["x.a.b", "y.x.a.b", "*.a.b", "*.x.a.b", "c.d"] {
        assert!(user::covers(&wide, &grant(&[host])), "{host}");
    }
    for host in ["a.b", "xa.b", "*.b", "x.c.d", "*.c.d"] {
        assert!(!user::covers(&wide, &grant(&[host])), "{host}");
    }
    refused(validate::user("ci", &grant(&["*"])), "not a host name");
    let viewer = Grant {
        hosts: wide.hosts,
        ..Grant::of(UserRole::Viewer)
    };
    refused(
        validate::user("ci", &viewer),
        "only a deployer has host names",
    );
}

#[test]
fn settings_turn_acme_on_and_are_validated() {
    let with = |edit: fn(&mut RoutingSettings)| {
        let mut spec = ClusterSpec::default();
        edit(&mut spec.routing);
        validate::cluster(&spec).map(|()| spec.routing.acme().map(str::to_owned))
    };
    assert_eq!(with(|_| ()), Ok(None));
    assert_eq!(
        with(|it| it.acme_email = "a@b.c".into()),
        Ok(Some(LETS_ENCRYPT.into()))
    );
    assert_eq!(
        with(|it| it.acme_directory = "https://ca/d".into()),
        Ok(Some("https://ca/d".into()))
    );
    refused(with(|it| it.acme_email = "a".into()), "one address");
    refused(
        with(|it| it.acme_directory = "http://ca".into()),
        "https://",
    );
    refused(with(|it| it.acme_ca = "/etc/ca.pem".into()), "PEM");
    let cut = with(|it| it.acme_ca = "-----BEGIN CERTIFICATE-----".into());
    refused(cut, "END line");
    refused(
        with(|it| it.router_constraints = vec!["node.role==edge".into()]),
        "constraint of routers",
    );
}

#[test]
fn a_floating_address_is_one_that_a_host_can_announce() {
    let spec = |text: &str| AddressSpec {
        address: text.parse().unwrap(),
        ..AddressSpec::default()
    };
    for good in [
        "192.0.2.10/24",
        "192.0.2.0/31",
        "192.0.2.255/32",
        "2001:db8::ff/120",
    ] {
        assert_eq!(spec(good).validate(), Ok(()), "{good}");
    }
    for (bad, what) in [
        ("127.0.0.2/8", "loopback"),
        ("::1/128", "loopback"),
        ("224.0.0.1/24", "multicast"),
        ("ff02::1/64", "multicast"),
        ("169.254.1.1/16", "link-local"),
        ("fe80::1/64", "link-local"),
        ("0.0.0.0/32", "unspecified"),
        ("192.0.2.1/0", "all addresses"),
        ("::ffff:192.0.2.1/120", "written as IPv6"),
        ("192.0.2.255/24", "broadcast"),
        ("192.0.2.0/24", "of its network"),
        ("2001:db8::/64", "of its network"),
    ] {
        refused(spec(bad).validate(), what);
    }
    let interface = "a/b".into();
    refused(
        AddressSpec {
            interface,
            ..spec("192.0.2.10/24")
        }
        .validate(),
        "network device",
    );
}
