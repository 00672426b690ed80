use super::*;

/// Whether the answer says that the server exists; `None` if it says nothing about that.
fn exists(template: &str, status: u16, answer: Value) -> Option<bool> {
    let template = Template::read(template).unwrap();
    let mut run = Run::lookup(&template, &VALUES);
    assert_eq!(run.request().unwrap().unwrap().method, "GET");
    match run.answer(status, answer.to_string().as_bytes()) {
        Ok(()) => Some(run.request().unwrap().is_none()),
        Err(_) => run.is_refuted().then_some(false),
    }
}

#[test]
fn only_the_providers_own_word_makes_a_server_unknown() {
    let one = json!({"id": 1, "name": "one"});
    for (template, list) in [("hetzner", "servers"), ("digitalocean", "droplets")] {
        assert_eq!(exists(template, 200, json!({list: [one]})), Some(true));
        assert_eq!(exists(template, 200, json!({list: []})), Some(false));
        assert_eq!(
            exists(template, 200, json!({list: [one, one]})),
            Some(false)
        );
        for status in [200, 401, 404, 503] {
            assert_eq!(exists(template, status, json!({})), None);
        }
    }
}

#[test]
fn a_template_of_0_5_0_looks_servers_up_with_its_reads() {
    let put = json!({"method": "PUT", "path": "/ips/{address}", "body": "{server}"});
    let get = json!({"method": "GET", "path": "/servers/{server}"});
    let text = json!({"move_address": [get, put]}).to_string();
    assert!(!Template::read(&text).unwrap().is_newer());
    assert_eq!(exists(&text, 200, json!({})), Some(true));
    assert_eq!(exists(&text, 404, json!({})), Some(false));
    let read = |it: Value| Template::read(&it.to_string()).unwrap();
    assert!(!read(json!({"move_address": [put, get]})).finds_servers());
    assert!(Template::read(SHIPPED[0].1).unwrap().is_newer());
    assert!(!Template::read(SHIPPED[0].0).unwrap().is_newer());
}

#[test]
fn a_server_is_found_by_its_public_or_private_address() {
    let found = |template, answer: Value| {
        let template = Template::read(template).unwrap();
        let mut run = Run::new(&template, Action::FindServer, &VALUES);
        run.answer(200, answer.to_string().as_bytes()).unwrap();
        run.server().map(str::to_owned)
    };
    let server = |name, public, private| json!({"name": name, "public_net": {"ipv4": {"ip": public}}, "private_net": [{"ip": "10.1.0.2"}, {"ip": private}]});
    let (own, other) = ("10.0.0.2", server("other", "192.0.2.3", "10.0.0.3"));
    for wanted in [server("web", own, ""), server("web", "", own)] {
        assert_eq!(
            found("hetzner", json!({"servers": [other, wanted]})).unwrap(),
            "web"
        );
    }
    assert_eq!(found("hetzner", json!({"servers": [other]})), None);
    assert_eq!(
        found("hetzner", json!({"servers": [server("s3cret", own, "")]})),
        None
    );
    let droplet = json!({"name": "web", "networks": {"v4": [{"ip_address": "192.0.2.3"}, {"ip_address": own}]}});
    assert_eq!(
        found("digitalocean", json!({"droplets": [droplet]})).unwrap(),
        "web"
    );
}

#[test]
fn reading_a_zone_never_writes() {
    let template = Template::read("digitalocean").unwrap();
    let mut run = Run::new(&template, RemoveRecord, &VALUES).reading();
    let answer = json!({"domain_records": [{"id": 5, "name": "a", "type": "TXT", "data": "v"}]});
    run.answer(200, answer.to_string().as_bytes()).unwrap();
    assert!(run.request().unwrap().is_none() && run.is_confirmed());
}
