use super::*;

#[track_caller]
fn sends(writes: Result<String, String>, request: &str, body: Value) {
    let writes = writes.unwrap();
    let (sent, text) = writes.rsplit_once(' ').expect("a write");
    assert_eq!((sent, text.parse::<Value>().unwrap()), (request, body));
}

#[test]
fn a_server_must_be_found_exactly_once() {
    for (template, list) in [("hetzner", "servers"), ("digitalocean", "droplets")] {
        let run = |servers| writes(template, MoveAddress, &[&json!({list: servers})]);
        let server = |id: &str| json!({"id": id, "name": "one"});
        fails(run(vec![]), "named one");
        fails(run(vec![server("1"), server("2")]), "more than one");
        fails(run(vec![server(&"1".repeat(300))]), "longer than");
        fails(run(vec![json!({"name": "one"})]), "no value");
    }
}

#[test]
fn hetzner_moves_an_address() {
    let servers = json!({"servers": [{"id": 7, "name": "one"}]});
    let ips = |server: Option<u8>| json!({"floating_ips": [{"id": 3, "ip": "192.0.2.1", "server": server}]});
    let run = |answers: &[&Value]| writes("hetzner", MoveAddress, &[&[&servers], answers].concat());
    let assign = r#"POST /floating_ips/3/actions/assign {"server":7}"#;
    assert_eq!(run(&[&ips(None)]).unwrap(), assign);
    assert_eq!(run(&[&ips(Some(8))]).unwrap(), assign);
    assert_eq!(run(&[&ips(Some(7))]).unwrap(), "");
    fails(run(&[&json!({"floating_ips": []})]), "first 50");
    let taken = json!({"error": {"code": "floating_ip_assigned"}});
    assert_eq!(
        run(&[&ips(Some(8)), &taken]).unwrap(),
        format!("{assign}\nPOST /floating_ips/3/actions/unassign\n{assign}")
    );
    let other = json!({"error": {"code": "other"}});
    fails(
        run(&[&ips(Some(8)), &other, &other]),
        "POST /floating_ips/3/actions/assign: status 422 (other)",
    );
}

#[test]
fn digitalocean_moves_an_address() {
    let servers = json!({"droplets": [{"id": 7, "name": "one"}]});
    let run = |droplet| {
        writes(
            "digitalocean",
            MoveAddress,
            &[&servers, &json!({"reserved_ip": {"droplet": droplet}})],
        )
    };
    for droplet in [Value::Null, json!({"id": 8})] {
        sends(
            run(droplet),
            "POST /reserved_ips/192.0.2.1/actions",
            json!({"type": "assign", "droplet_id": 7}),
        );
    }
    assert_eq!(run(json!({"id": 7})).unwrap(), "");
}

#[test]
fn hetzner_changes_records() {
    let (ours, other) = (json!({"value": "\"v\""}), json!({"value": "\"w\""}));
    let set = |records: &[&Value], ttl| json!({"name": "a", "type": "TXT", "ttl": ttl, "records": records});
    let run = |action, sets: &[Value]| {
        writes(
            "hetzner",
            action,
            &[&json!({"rrsets": sets}), &json!({"rrset": sets.first()})],
        )
    };
    let post = |name| format!("POST /zones/example.com/rrsets/a/TXT/actions/{name}");
    let (both, body) = ([set(&[&ours, &other], 60)], json!({"records": [ours]}));
    sends(
        run(SetRecord, &[]),
        "POST /zones/example.com/rrsets",
        set(&[&ours], 60),
    );
    sends(
        run(SetRecord, &[set(&[&other], 60)]),
        &post("set_records"),
        body.clone(),
    );
    sends(run(SetRecord, &both), &post("set_records"), body.clone());
    sends(
        run(SetRecord, &[set(&[&ours], 99)]),
        &post("change_ttl"),
        json!({"ttl": 60}),
    );
    assert_eq!(run(SetRecord, &[set(&[&ours], 60)]).unwrap(), "");
    sends(
        run(AddRecord, &[set(&[&other], 60)]),
        &post("add_records"),
        body.clone(),
    );
    assert_eq!(run(AddRecord, &both).unwrap(), "");
    sends(run(RemoveRecord, &both), &post("remove_records"), body);
    assert_eq!(run(RemoveRecord, &[set(&[&other], 60)]).unwrap(), "");
    assert_eq!(run(RemoveRecord, &[]).unwrap(), "");
}

#[test]
fn digitalocean_changes_records() {
    let record = |data, ttl| json!({"id": 5, "name": "a", "type": "TXT", "data": data, "ttl": ttl});
    let run = |action, records: &[Value]| {
        writes(
            "digitalocean",
            action,
            &[&json!({"domain_records": records})],
        )
    };
    let mut body = json!({"name": "a", "type": "TXT", "data": "v", "ttl": 30});
    for old in [record("w", 30), record("v", 99)] {
        sends(
            run(SetRecord, &[old]),
            "PATCH /domains/example.com/records/5",
            body.clone(),
        );
    }
    // The API's schema requires these two for a new TXT record.
    (body["flags"], body["tag"]) = (Value::Null, Value::Null);
    sends(
        run(SetRecord, &[]),
        "POST /domains/example.com/records",
        body,
    );
    assert_eq!(run(SetRecord, &[record("v", 30)]).unwrap(), "");
    let both = [record("w", 30), record("v", 30)];
    fails(run(SetRecord, &both), "more than one");
    assert_eq!(run(AddRecord, &both[..1]), run(SetRecord, &[]));
    assert_eq!(run(AddRecord, &both).unwrap(), "");
    assert_eq!(
        run(RemoveRecord, &both).unwrap(),
        "DELETE /domains/example.com/records/5"
    );
    assert_eq!(run(RemoveRecord, &both[..1]).unwrap(), "");
    assert_eq!(run(RemoveRecord, &[]).unwrap(), "");
}

#[test]
fn cloudflare_changes_records() {
    let zones = json!({"result": [{"id": "z", "name": "example.com"}]});
    // A proxied record always has the TTL 1, which means automatic.
    let record = |content, ttl| json!({"id": "r", "name": "a.example.com", "type": "TXT", "content": content, "ttl": ttl, "proxied": ttl == 1});
    let run = |action, records: &[Value]| {
        writes("cloudflare", action, &[&zones, &json!({"result": records})])
    };
    let mut body = json!({"name": "a.example.com", "type": "TXT", "content": "\"v\"", "ttl": 60});
    let patch = "PATCH /zones/z/dns_records/r";
    sends(
        run(SetRecord, &[]),
        "POST /zones/z/dns_records",
        body.clone(),
    );
    sends(run(SetRecord, &[record("w", 60)]), patch, body.clone());
    sends(run(SetRecord, &[record("\"v\"", 99)]), patch, body.clone());
    (body["ttl"], body["proxied"]) = (json!(1), json!(true));
    sends(run(SetRecord, &[record("w", 1)]), patch, body);
    assert_eq!(run(SetRecord, &[record("\"v\"", 60)]).unwrap(), "");
    assert_eq!(run(SetRecord, &[record("\"v\"", 1)]).unwrap(), "");
    assert_eq!(
        run(RemoveRecord, &[record("\"v\"", 60)]).unwrap(),
        "DELETE /zones/z/dns_records/r"
    );
    assert_eq!(run(AddRecord, &[record("w", 60)]), run(SetRecord, &[]));
    assert_eq!(run(RemoveRecord, &[record("w", 60)]).unwrap(), "");
    assert_eq!(run(RemoveRecord, &[]).unwrap(), "");
    fails(
        writes("cloudflare", RemoveRecord, &[&json!({"result": []})]),
        "no zone named example.com",
    );
}

#[test]
fn powerdns_changes_records() {
    let set = |content| json!({"name": "a.example.com.", "type": "TXT", "ttl": 30, "records": [{"content": content, "disabled": false}]});
    let run = |action, sets: &[Value]| writes("powerdns", action, &[&json!({"rrsets": sets})]);
    let patch = "PATCH /servers/localhost/zones/example.com.";
    let mut replace = set("\"v\"");
    replace["changetype"] = json!("REPLACE");
    for sets in [vec![], vec![set("\"w\"")]] {
        let sent = run(SetRecord, &sets).unwrap();
        let (change, notify) = sent.split_once('\n').unwrap();
        sends(Ok(change.into()), patch, json!({"rrsets": [replace]}));
        assert_eq!(notify, "PUT /servers/localhost/zones/example.com./notify");
        assert_eq!(run(RemoveRecord, &sets).unwrap(), "");
    }
    assert_eq!(run(SetRecord, &[set("\"v\"")]).unwrap(), "");
    let delete = json!({"name": "a.example.com.", "type": "TXT", "changetype": "DELETE"});
    sends(
        run(RemoveRecord, &[set("\"v\"")]),
        patch,
        json!({"rrsets": [delete]}),
    );
}
