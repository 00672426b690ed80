//! Labels are written one per line, with `R.`, `S.` and `M.` for routers, services and middlewares.

use super::*;

const SITE: &str =
    "traefik.enable=true\nS.web.loadBalancer.server.port=80\nR.web.rule=Host(`a.org`)";

fn labels(stack: &str, text: &str) -> BTreeMap<String, String> {
    let text = format!("{STACK_LABEL}={stack}\n{text}")
        .replace("\nR.", "\ntraefik.http.routers.")
        .replace("\nS.", "\ntraefik.http.services.")
        .replace("\nM.", "\ntraefik.http.middlewares.");
    let pairs = text.lines().filter_map(|it| it.split_once('='));
    pairs
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

/// Translates `SITE` with these labels, beside a service of another stack that defines the middleware `sso`.
fn site(more: &str) -> Translation {
    let web = labels("shop", &format!("{SITE}\n{more}"));
    let sso = labels(
        "id",
        "M.sso.forwardAuth.address=http://login:9091/check?a=b\nM.sso.forwardAuth.authResponseHeaders=Remote-User",
    );
    let alias = "login".to_owned();
    let services = [
        ("shop_web", &web, vec![]),
        ("id_server", &sso, vec![&alias]),
    ];
    let services = services.map(|(name, labels, aliases)| Service {
        name,
        labels,
        aliases,
    });
    translate(&services).remove("shop_web").unwrap_or_default()
}

fn routes(more: &str) -> String {
    Vec::from_iter(site(more).routes.into_iter().map(|it| it.1)).join(" ")
}

fn middleware(settings: &str) -> String {
    format!(
        "R.web.middlewares=m\nM.m.{}",
        settings.replace('\n', "\nM.m.")
    )
}

#[test]
fn a_rule_becomes_a_route_for_each_host_and_path() {
    for (rule, expected) in [
        ("Host(`a.org`, `B.org`)", "a.org,port=80 b.org,port=80"),
        (
            "Host(`a.org`) && (PathPrefix(`/x/`) || PathPrefix(`/y`))",
            "a.org/x,port=80 a.org/y,port=80",
        ),
        (
            "Host(`a.org`) && ClientIP(`10.0.0.0/8`, `::1`)",
            "a.org,port=80,allow=10.0.0.0/8,allow=::1",
        ),
        (r"HostRegexp(`^.+\.a\.org$`)", "*.a.org,port=80"),
        ("HostRegexp(`{any:.+}.a.org`)", "*.a.org,port=80"),
        ("HostRegexp(`{any:[a-c]}.a.org`)", ""),
        ("Host(`a.org`) && Method(`GET`)", ""),
        ("Host(`a.org`) && !PathPrefix(`/x`)", ""),
        ("Host(`a.org`) && Path(`/x`)", ""),
        ("Host(`a.org`) x", ""),
        ("PathPrefix(`/x`)", ""),
        (&"(".repeat(100_000), ""),
        (&["Host(`a`, `b`)"; 64].join("&&"), ""),
    ] {
        let found = routes(&format!("R.web.rule={rule}"));
        assert_eq!(found.replace("https://", ""), expected, "{rule}");
    }
}

#[test]
fn middlewares_become_options() {
    for (settings, expected) in [
        ("stripPrefix.prefixes=/y,/x", "strip"),
        ("addPrefix.prefix=/v1", "rewrite=/v1/x"),
        (
            "replacePathRegex.regex=^/x/(.*)\nreplacePathRegex.replacement=/y/${1}",
            "rewrite=/y",
        ),
        (
            "redirectRegex.regex=^(.*)/x/(a|b)$\nredirectRegex.replacement=$1/y/",
            "redirect-exact=/x/a:/y/,redirect-exact=/x/b:/y/",
        ),
        (
            "chain.middlewares=sso@swarm",
            "forward-auth=server@id:9091/check?a=b,auth-header=remote-user",
        ),
        ("ipWhiteList.sourceRange=::1, ::2", "allow=::1,allow=::2"),
        (
            "rateLimit.average=5\nrateLimit.period=10s",
            "rate=30/m,burst=1",
        ),
        ("buffering.maxRequestBodyBytes=1000", "max-body=1000"),
        ("headers.frameDeny=true", "header=x-frame-options:DENY"),
        ("compress=true", "compress"),
    ] {
        let labels = middleware(settings) + "\nR.web.rule=Host(`a.org`) && PathPrefix(`/x`)";
        assert_eq!(
            routes(&labels),
            format!("https://a.org/x,port=80,{expected}")
        );
    }
}

#[test]
fn a_redirect_applies_only_to_the_host_that_it_matches() {
    let labels = middleware(
        "redirectregex.regex=^https?://www\\.(.+)\nredirectregex.replacement=https://$1",
    );
    assert_eq!(
        routes(&(labels + "\nR.web.rule=Host(`a.org`, `www.a.org`)")),
        "https://a.org,port=80 https://www.a.org,redirect=https://a.org"
    );
}

#[test]
fn a_router_that_redirects_to_https_is_needless() {
    let plain = middleware("redirectscheme.scheme=https") + "\nR.web.entrypoints=web";
    assert_eq!(routes(&plain), "");
    assert_eq!(
        site(&(plain + "\nR.s.rule=Host(`a.org`)\nR.s.tls=true")),
        site("")
    );
    assert_eq!(routes("R.web.entrypoints=web"), "http://a.org,port=80");
}

#[test]
fn what_may_restrict_access_leaves_only_comments() {
    for labels in [
        "R.web.middlewares=sso@file",
        "R.web.middlewares=unknown",
        "R.web.tls.options=mutual",
        "R.web.entrypoints=vpn",
        &middleware("plugin.bouncer.key=1"),
        &middleware("chain.middlewares=m,m"),
        &middleware("ipallowlist.sourcerange="),
        &middleware("ipallowlist.sourcerange=::1\nipallowlist.ipstrategy.depth=1"),
        &middleware("headers.customrequestheaders.Remote-User="),
        &middleware("forwardauth.address=http://unknown/"),
    ] {
        let text = site(labels).text("");
        assert!(text.lines().skip(1).all(|it| it.starts_with('#')), "{text}");
        assert!(
            text.contains("INCOMPLETE") && text.contains("No equivalent"),
            "{text}"
        );
    }
}

#[test]
fn no_route_takes_the_requests_of_a_restricted_router() {
    let with = |rule: &str, more: &str| {
        routes(&format!(
            "M.lan.ipallowlist.sourcerange=::1\nR.x.rule={rule}\nR.x.middlewares={more}"
        ))
    };
    let (below, narrow) = (
        "Host(`a.org`) && PathPrefix(`/x/`)",
        "https://a.org/x,port=80,allow=::1",
    );
    assert_eq!(
        with(below, "lan"),
        format!("https://a.org,port=80 {narrow}")
    );
    assert_eq!(with(&below.replace("/x/", "/x"), "lan"), narrow);
    assert_eq!(with(below, "lan@file"), "");
    assert_eq!(with("PathPrefix(`/admin`)", "lan"), "");
    assert_eq!(with("Host(`a.org`) && Method(`PUT`)", "lan"), "");
    assert_eq!(with("Host(`b.org`)", "lan@file"), "https://a.org,port=80");
    assert_eq!(
        with(below, "\nR.web.middlewares=lan\nR.web.priority=99"),
        "https://a.org,port=80,allow=::1"
    );
}

#[test]
fn the_text_suits_a_compose_file_and_has_no_hashes() {
    let text = site(&middleware("headers.customResponseHeaders.A='$b', \"c\"")).text("");
    assert!(
        text.ends_with(r#": 'https://a.org,port=80,"header=a:''$$b'', ""c"""'"#),
        "{text}"
    );
    let text = site(&middleware("basicauth.users=ann:{SHA}xyz")).text("");
    assert!(
        text.contains("auth=htpasswd-m") && text.contains("htpasswd -B") && !text.contains("xyz")
    );
    assert!(site("R.web.middlewares=a\rb").text("").contains("a?b"));
}

#[test]
fn other_labels_are_named_unless_the_service_needs_no_translation() {
    assert_eq!(
        site("traefik.port=80\ntraefik.tcp.routers.a.rule=x")
            .missing
            .len(),
        2
    );
    assert_eq!(site("traefik.enable=false"), Translation::default());
    assert_eq!(site("starling.route.a=x"), Translation::default());
}

#[test]
fn what_traefik_does_differently_is_named() {
    let redirect = |end: &str, more: &str| {
        middleware(&format!(
            "redirectregex.regex=^https://a.org/{end}\nredirectregex.replacement=https://b.org/$1{more}"
        ))
    };
    let (permanent, users) = ("\nredirectregex.permanent=true", "basicauth.users=a:$2y$x");
    let rule = |rule: &str| format!("R.web.rule={rule}");
    let scheme = |it: &str| format!("S.web.loadbalancer.server.scheme={it}");
    let prefix = |it: &str| rule(&format!("Host(`a.org`) && PathPrefix(`{it}`)"));
    for (differs, is_equal, note) in [
        (scheme("https"), scheme("h2c"), "accept HTTP/1.1"),
        (prefix("/api"), prefix("/api/"), "such as /api-docs"),
        (prefix("/api/"), prefix("/"), "may also get"),
        (
            redirect("(.+)", permanent),
            redirect("(.*)", permanent),
            "a.org/ itself may be redirected",
        ),
        (
            redirect("(.*)", ""),
            redirect("(.*)", permanent),
            "may be permanent",
        ),
        (
            rule(r"HostRegexp(`^.+\.a\.org$`)"),
            rule("HostRegexp(`{any}.a.org`)"),
            "such as a.b.a.org",
        ),
        (
            middleware(users),
            middleware(&format!("{users}\nbasicauth.removeheader=true")),
            "Authorization",
        ),
    ] {
        for (labels, has_note) in [(differs, true), (is_equal, false)] {
            let found = site(&labels);
            assert_eq!(
                (found.routes.len(), found.text("").contains(note)),
                (1, has_note),
                "{labels}"
            );
        }
    }
}

#[test]
fn labels_beyond_the_limits_yield_only_a_remark() {
    let routers = |count: usize, more: &str| {
        String::from_iter((0..count).map(|router| {
            let hosts = Vec::from_iter((0..256).map(|host| format!("`h{host}.r{router}.org`")));
            format!(
                "R.r{router}.rule=Host({})\nR.r{router}.middlewares={more}\n",
                hosts.join(",")
            )
        }))
    };
    let large = format!("M.m.retry.attempts={}\n", "1".repeat(100_000));
    for labels in [routers(300, ""), large + &routers(1, "m")] {
        let found = site(&labels);
        assert!(found.routes.is_empty() && found.text("").contains("more than 4096 routes"));
    }
    assert_eq!(site(&routers(2, "")).routes.len(), MAX_ROUTES);
}
