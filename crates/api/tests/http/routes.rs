//! Routes: their labels, the swarm's settings, certificates, counters, the access log, and floating addresses.

use crate::client::Server;
use crate::fake::{self, Fake, NOW};
use model::actor::{Actor, Grant, UserRole};
use model::address::{AddressSpec, FloatingAddress};
use model::control::Write;
use model::route::Route;
use model::routing::{RouteCounters, RouteStatus, RoutingWrite};
use model::site_certificate::{AcmeAccount, CertificateSource, CertificateStatus, PrivateKey};
use model::{Cluster, NodeId, NodeState, Timestamp};
use serde_json::{Value, json};
use std::sync::Arc;

/// A server for a user of `role`, whose stack is `shop`. The stacks `shop` and `bank` each have a service of that name,
/// routed at `STACK.example`. Both nodes run a router.
pub(crate) fn start(role: UserRole) -> (Server, Fake) {
    let directory = tempfile::tempdir().unwrap();
    let (mut api, fake) = fake::api(directory.path());
    let mut grant = Grant::of(role);
    grant.stacks.insert("shop".into());
    api.actor = Arc::new(Actor::new("ann", grant));
    let route = |stack: &str| RouteStatus {
        service: stack.into(),
        service_name: stack.into(),
        stack: stack.into(),
        route: Route::parse(
            "",
            &format!("https://{stack}.example,port=80,log,auth=users"),
        )
        .unwrap(),
        ready: 2,
        error: String::new(),
        certificate: Some(CertificateStatus {
            source: CertificateSource::Acme,
            not_after: None,
            problem: "no answer".into(),
            retry_at: Some(Timestamp(NOW)),
            ends_soon: false,
        }),
    };
    fake.state().routes = vec![route("bank"), route("shop")];
    (Server::start(api, directory), fake)
}

fn edit_cluster(fake: &Fake, edit: impl FnOnce(&mut Cluster)) {
    edit(Arc::make_mut(fake.state().cluster.as_mut().unwrap()));
}

fn routed(text: &str) -> Value {
    let mut spec = crate::spec("web", json!({}));
    spec["Labels"] = json!({"starling.route.api": text});
    spec
}

#[tokio::test]
async fn labels_become_routes_and_dry_runs_name_them() {
    let (server, fake) = start(UserRole::Admin);
    let ingress = json!({"Name": "ingress", "Driver": "overlay", "Ingress": true});
    server.post("/networks/create", ingress).await.expect(201);
    let (first, second) = ("https://a.example,port=80", "https://a.example,port=81");
    let plan = server
        .post("/services/create?dryRun=1", routed(first))
        .await;
    assert!(plan.expect(200).text().contains(first));
    let created = server.post("/services/create", routed(first)).await;
    let warnings = created.expect(201).json()["Warnings"].take();
    assert_eq!(warnings.as_array().unwrap().len(), 1, "{warnings}");
    assert!(warnings.to_string().contains("--encrypt"));
    let routes = || fake.service("web").spec.routes.clone();
    assert_eq!(routes(), [Route::parse("api", first).unwrap()]);
    let shown = server.get("/services/web").await.json()["Spec"].take();
    assert_eq!(shown["Labels"], routed(first)["Labels"]);
    assert_eq!(shown.get("Starling"), None);

    let update = || {
        format!(
            "/services/web/update?version={}",
            fake.service("web").meta.version
        )
    };
    let plan = server.post(&(update() + "&dryRun=1"), routed(second)).await;
    assert!(plan.expect(200).text().contains(second));
    let updated = server.post(&update(), routed(second)).await.expect(200);
    assert_eq!(
        (routes()[0].port, &updated.json()["Warnings"]),
        (81, &Value::Null)
    );
    server
        .post(&update(), crate::spec("web", json!({})))
        .await
        .expect(200);
    assert!(routes().is_empty());
}

#[tokio::test]
async fn a_wrong_or_misplaced_label_is_refused() {
    let (server, fake) = start(UserRole::Admin);
    let mut misplaced = crate::spec("web", json!({}));
    misplaced["TaskTemplate"]["ContainerSpec"]["Labels"] =
        routed("http://a,port=1")["Labels"].take();
    for (spec, hint) in [
        (routed("http://a,port=1,stiky"), "--route"),
        (misplaced, "deploy.labels"),
    ] {
        let why = server
            .post("/services/create", spec)
            .await
            .expect(400)
            .message();
        assert!(
            why.contains("starling.route.api") && why.contains(hint),
            "{why}"
        );
    }
    assert!(fake.state().writes.is_empty());
}

#[tokio::test]
async fn an_unready_task_says_so() {
    let (server, fake) = start(UserRole::Admin);
    server.create("web").await;
    fake.run_task("t1", "web");
    assert_eq!(
        server.get("/tasks/t1").await.json()["Status"].get("Unready"),
        None
    );
    Arc::make_mut(&mut fake.state().tasks[0].task)
        .status
        .unready = true;
    assert_eq!(
        server.get("/tasks/t1").await.json()["Status"]["Unready"],
        true
    );
}

#[tokio::test]
async fn settings_survive_a_client_that_omits_them() {
    let (server, fake) = start(UserRole::Admin);
    let update = async |ours: Value| {
        let path = "/swarm/update?version=3";
        server
            .post(path, json!({"Starling": ours}))
            .await
            .expect(200);
        let Write::UpdateCluster { spec, .. } = fake.last_write() else {
            panic!("another write");
        };
        edit_cluster(&fake, |it| it.spec = spec);
        server.get("/swarm").await.json()["Spec"]["Starling"].take()
    };
    let all = json!({
        "ACMEEmail": "a@example.com", "ACMEDirectory": "https://acme.example",
        "ACMECACert": "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
        "TrustedProxies": ["10.0.0.0/8"], "RouterConstraints": ["node.role==manager"],
    });
    assert_eq!(update(all.clone()).await, all);
    assert_eq!(update(Value::Null).await, all);
    let cleared = json!({"ACMEDirectory": "", "ACMECACert": "", "TrustedProxies": [], "RouterConstraints": []});
    assert_eq!(update(cleared).await, json!({"ACMEEmail": "a@example.com"}));
    let bound = json!({"ACMEEmail": "a@example.com", "ACMEBindingID": "kid"});
    let binding = json!({"ACMEBindingID": "kid", "ACMEBindingKey": "aHVudGVyMj8/Pw==\n"});
    for sent in [binding, bound.clone(), Value::Null] {
        assert_eq!(update(sent).await, bound);
        edit_cluster(&fake, |it| {
            let stored = it.spec.routing.acme_binding.as_ref().unwrap();
            assert_eq!(stored.key, b"hunter2???");
            assert!(!format!("{it:?}").contains("104, 117"));
        });
    }
    let unbound = update(json!({"ACMEBindingID": ""})).await;
    assert_eq!(unbound, json!({"ACMEEmail": "a@example.com"}));
    for (wrong, flag) in [
        (json!({"ACMEBindingID": "new"}), "give both"),
        (json!({"ACMEBindingKey": "AAAA"}), "give both"),
        (
            json!({"ACMEBindingID": "a", "ACMEBindingKey": "?"}),
            "base64url",
        ),
        (
            json!({"ACMEBindingID": "a b", "ACMEBindingKey": "AAAA"}),
            "--acme-eab-id",
        ),
        (json!({"ACMEEmail": "a"}), "--acme-email"),
        (json!({"ACMEDirectory": "ftp://a"}), "--acme-directory"),
        (json!({"ACMECACert": "a"}), "--acme-ca"),
        (json!({"TrustedProxies": ["a"]}), "--trusted-proxy"),
        (json!({"RouterConstraints": ["a"]}), "--router-constraint"),
    ] {
        let refused = server
            .post("/swarm/update?version=3", json!({"Starling": wrong}))
            .await;
        assert!(refused.expect(400).message().contains(flag), "{flag}");
    }
}

#[tokio::test]
async fn routes_are_listed_and_no_key_is_shown() {
    let (server, fake) = start(UserRole::Admin);
    let expected = json!({
        "URL": "https://bank.example", "Key": "bank.example", "Host": "bank.example", "ServiceID": "bank", "ServiceName": "bank",
        "Stack": "bank", "Options": {"Port": 80, "Protocol": "http", "Log": true, "Auth": "users"}, "Ready": 2,
        "Certificate": {"Source": "acme", "Problem": "no answer", "RetryAt": "2023-11-14T22:13:20Z"},
    });
    assert_eq!(server.get("/routes").await.json()[0], expected);
    assert_eq!(
        server.get("/routes/ca").await.expect(404).json()["code"],
        "not-found"
    );
    edit_cluster(&fake, |it| {
        let (cert_pem, key_pem) = ("ROOT".into(), "hunter2".into());
        it.routing.ca = Some(model::cluster::RootCa { cert_pem, key_pem });
        it.routing.account = Some(AcmeAccount {
            key: PrivateKey("hunter2".into()),
            ..Default::default()
        });
    });
    assert_eq!(
        server.get("/routes/ca").await.json(),
        json!({"Certificate": "ROOT"})
    );
    for path in ["/swarm", "/info", "/routes", "/addresses"] {
        assert!(
            !server
                .get(path)
                .await
                .expect(200)
                .text()
                .contains("hunter2")
        );
    }
}

#[tokio::test]
async fn writes_reach_the_leader_and_the_audit_log() {
    let (server, fake) = start(UserRole::Admin);
    let wrote = |write| assert_eq!(fake.last_write(), Write::Routing(Box::new(write)));
    server
        .post("/routes/Shop.example./renew", Value::Null)
        .await
        .expect(202);
    wrote(RoutingWrite::Renew("shop.example".into()));
    server.post("/routes/resume", Value::Null).await.expect(204);
    wrote(RoutingWrite::Resume);

    let sent = json!({"Address": "192.0.2.10/24", "Interface": "eth1", "Constraints": ["node.role==manager"], "OnMove": "job"});
    server
        .post("/addresses/create", sent.clone())
        .await
        .expect(201);
    let spec = AddressSpec {
        provider: String::new(),
        address: "192.0.2.10/24".parse().unwrap(),
        interface: "eth1".into(),
        constraints: vec!["node.role==manager".into()],
        on_move: "job".into(),
    };
    wrote(RoutingWrite::AddAddress(spec.clone()));
    let (address, to) = (spec.address.addr(), Some(NodeId::from("n2")));
    let held = FloatingAddress {
        spec,
        holder: to.clone(),
        generation: 1,
        moved_at: Timestamp(NOW),
        reason: "added".into(),
        is_unserved: false,
        former_holders: Vec::new(),
    };
    edit_cluster(&fake, |it| it.routing.addresses = vec![held]);
    assert_eq!(
        server.get("/addresses").await.json(),
        json!([{"Spec": sent, "NodeID": "n2", "Hostname": "beta", "Since": "2023-11-14T22:13:20Z", "Reason": "added"}])
    );
    server
        .post("/addresses/192.0.2.10/move?node=beta", Value::Null)
        .await
        .expect(204);
    wrote(RoutingWrite::MoveAddress { address, to });
    server.delete("/addresses/192.0.2.10").await.expect(204);

    server.delete("/addresses/nonsense").await.expect(400);
    server
        .post("/addresses/192.0.2.10/move?node=x", Value::Null)
        .await
        .expect(404);
    for (wrong, hint) in [
        (json!({"Address": "192.0.2.10"}), "prefix length"),
        (
            json!({"Address": "192.0.2.10/24", "Interface": "a/b"}),
            "--interface",
        ),
        (
            json!({"Address": "192.0.2.10/24", "Constraints": ["a"]}),
            "--constraint",
        ),
        (
            json!({"Address": "192.0.2.10/24", "OnMove": "a b"}),
            "--on-move",
        ),
    ] {
        let why = server
            .post("/addresses/create", wrong)
            .await
            .expect(400)
            .message();
        assert!(why.contains(hint), "{why}");
    }
    wrote(RoutingWrite::RemoveAddress(address));
    let audit = server.get("/audit?scope=local").await.expect(200).text();
    for action in [
        "route.renew",
        "route.resume",
        "address.create",
        "address.move",
        "address.remove",
    ] {
        assert!(audit.contains(action), "{action}: {audit}");
    }
}

#[tokio::test]
async fn counters_are_summed_cached_and_name_silent_nodes() {
    let (server, fake) = start(UserRole::Admin);
    // Both nodes answer as this one does.
    let count = async |requests: u64| {
        fake.state().route_counters = vec![RouteCounters {
            service: "shop".into(),
            route: "shop.example".into(),
            responses: [0, requests, 0, 0, 0],
            ..Default::default()
        }];
        let own = server.get("/router/counters").await.expect(200).text();
        fake.state().node_answer = Some(own);
        let sum = server.get("/routes/counters").await.expect(200).json();
        (sum["Routes"][0]["Responses"][1].as_u64().unwrap(), sum)
    };
    let (total, first) = count(5).await;
    assert_eq!((total, first.get("Unanswered")), (10, None));
    assert_eq!(count(7).await.1, first);
    fake.state().elapsed += 1_000_000_000;
    Arc::make_mut(&mut fake.state().nodes[1].node).status.state = NodeState::Down;
    let (total, later) = count(7).await;
    assert_eq!((total, &later["Since"]), (12, &first["Since"]));
    assert_eq!(
        later["Unanswered"],
        json!([{"ID": "n2", "Hostname": "beta", "Reason": "it is down"}])
    );
    fake.state().elapsed += 1_000_000_000;
    fake.state().node_answer = Some("nonsense".into());
    let garbled = server.get("/routes/counters").await.json();
    assert_eq!(garbled["Routes"], later["Routes"]);
    assert_eq!(
        garbled["Unanswered"][0]["Reason"],
        "its answer is malformed"
    );
}

/// A line of the access log, as routers write it.
fn line(stack: &str, second: u8) -> String {
    let time = format!("2023-11-14T22:13:0{second}.000Z");
    json!({"time": time, "service": stack, "route": format!("{stack}.example/a"), "status": 200})
        .to_string()
}

#[tokio::test]
async fn the_logs_of_nodes_are_merged_by_time() {
    let (server, fake) = start(UserRole::Admin);
    let lines = [line("shop", 1), line("bank", 2), line("shop", 3)];
    fake.state().access_log = lines.to_vec();
    for query in ["host=bank.example", "service=bank&service=other"] {
        let own = server.get(&format!("/router/logs?{query}")).await;
        assert_eq!(own.json(), json!([lines[1]]), "{query}");
    }
    assert_eq!(
        server.get("/router/logs?tail=1").await.json(),
        json!([lines[2]])
    );
    let silent = server.get("/routes/logs").await.expect(200).json();
    assert_eq!(silent["Unanswered"].as_array().unwrap().len(), 2);

    fake.state().node_answer = Some(json!(lines).to_string());
    let log = server
        .get("/routes/logs?host=Shop.example&tail=3")
        .await
        .json();
    let shown = log["Lines"].as_array().unwrap().iter();
    assert_eq!(
        json!(Vec::from_iter(
            shown.map(|it| [&it["Hostname"], &it["Line"]])
        )),
        json!([["beta", lines[0]], ["alpha", lines[2]], ["beta", lines[2]]])
    );
    server.get("/routes/logs?tail=1001").await.expect(400);
    server
        .get("/routes/logs?host=other.example")
        .await
        .expect(404);
}

#[tokio::test]
async fn a_deployer_sees_only_the_routes_of_its_stacks() {
    let (server, fake) = start(UserRole::Deployer);
    let counters = ["shop", "bank"].map(|it| {
        json!({"ServiceName": it, "Route": format!("{it}.example"), "Responses": vec![1; 5], "Latency": vec![1; 13]})
    });
    for (path, of_nodes) in [
        ("/routes", Value::Null),
        ("/routes/counters", json!(counters)),
        ("/routes/logs", json!([line("shop", 1), line("bank", 2)])),
    ] {
        fake.state().node_answer = Some(of_nodes.to_string());
        let text = server.get(path).await.expect(200).text();
        assert!(
            text.contains("shop") && !text.contains("bank"),
            "{path}: {text}"
        );
    }
    server
        .get("/routes/logs?host=bank.example")
        .await
        .expect(404);
    for path in [
        "/router/logs",
        "/router/counters",
        "/nodes/n1/engine/router/logs",
        "/addresses",
    ] {
        server.get(path).await.expect(403);
    }
    // Without a route, no filter would hold back the lines of others.
    fake.state().routes.pop();
    assert_eq!(
        server.get("/routes/logs").await.json(),
        json!({"Lines": []})
    );
}

#[tokio::test]
async fn viewers_read_and_only_admins_write() {
    for role in [UserRole::Monitor, UserRole::Viewer, UserRole::Deployer] {
        let (server, fake) = start(role);
        for path in [
            "/routes/resume",
            "/routes/shop.example/renew",
            "/addresses/create",
            "/addresses/::2/move",
        ] {
            server.post(path, json!({})).await.expect(403);
        }
        server.delete("/addresses/::2").await.expect(403);
        assert!(fake.state().writes.is_empty());
    }
    let (viewer, _) = start(UserRole::Viewer);
    for path in ["/routes", "/routes/counters", "/addresses"] {
        viewer.get(path).await.expect(200);
    }
    viewer.get("/routes/logs").await.expect(403);
}
