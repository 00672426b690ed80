//! `route`, `address`, and the flags of other commands for routes.

use super::daemon::{Daemon, json, start};
use super::{RunResult, run};
use serde_json::{Value, json};

const ROUTES: &str = r#"[{"URL":"https://shop.example","ServiceName":"shop","Ready":2,
    "Certificate":{"Source":"acme","ExpiresAt":"2027-01-02T03:04:05Z","Problem":"no answer"}}]"#;
const ADDRESSES: &str = r#"[{"Spec":{"Address":"192.0.2.10/24"},"NodeID":"n1","Hostname":"h1",
    "Since":"2027-01-02T03:04:05Z","Reason":"added","Suspended":true}]"#;
const LOGS: &str = r#"{"Lines":[{"Hostname":"h1","Line":"GET /"}],"Unanswered":[{"Hostname":"h2","Reason":"down"}]}"#;
const SERVICE: &str = r#"{"ID":"s1","Spec":{"Name":"web","Mode":{"Replicated":{}},
    "Labels":{"starling.route":"http://a,port=1","starling.route.api":"http://a/api,port=2"},
    "TaskTemplate":{"ContainerSpec":{"Image":"i","Labels":{"starling.unhealthy":"unready"}}}}}"#;
const SPEC: &str =
    r#"{"Starling":{"ACMEEmail":"a@example.com","RouterConstraints":["node.role==manager"]}}"#;
const TASKS: &str =
    r#"[{"ID":"t1","ServiceID":"s1","Slot":1,"Status":{"State":"running","Unready":true}}]"#;

fn daemon(name: &str) -> Daemon {
    start(name, |request| {
        match request.path.split('?').next().unwrap() {
            "/routes" => json(ROUTES),
            "/routes/ca" => json(r#"{"Certificate":"PEM\n"}"#),
            "/routes/logs" => json(LOGS),
            "/addresses" => json(ADDRESSES),
            "/services" => json(&format!("[{SERVICE}]")),
            "/services/web" | "/services/s1" => json(SERVICE),
            "/tasks" => json(TASKS),
            "/nodes" => json("[]"),
            "/swarm" => json(&format!(r#"{{"Spec":{SPEC}}}"#)),
            "/info" => json(&format!(
                r#"{{"Swarm":{{"LocalNodeState":"active","ControlAvailable":true,"Cluster":{{"Spec":{SPEC}}}}}}}"#
            )),
            "/users/ci" => json(r#"{"Spec":{"Role":"deployer","Hosts":["a","b"]}}"#),
            _ => json("{}"),
        }
    })
}

fn typed(daemon: &Daemon, line: &str) -> RunResult {
    run(daemon, &Vec::from_iter(line.split(' ')))
}

/// The output of a command that succeeds, with single spaces between its words.
fn words(daemon: &Daemon, line: &str) -> String {
    let cmd = typed(daemon, line);
    assert_eq!(cmd.code, 0, "{line}: {}", cmd.err);
    Vec::from_iter(cmd.out.split_whitespace()).join(" ")
}

fn sent(daemon: &Daemon, line: &str) -> Value {
    words(daemon, line);
    serde_json::from_str(&daemon.last_body("POST")).unwrap()
}

#[test]
fn lists_and_details_show_routes_and_addresses() {
    let daemon = daemon("route-lists");
    for (line, shown) in [
        (
            "route ls",
            "ROUTE SERVICE READY CERTIFICATE EXPIRES ERROR https://shop.example shop 2 acme 2027-01-02",
        ),
        ("route ls --format json", r#""Error":"no answer""#),
        ("route ca", "PEM"),
        ("route logs", "h1 GET /"),
        (
            "address ls",
            "ADDRESS NODE SINCE REASON 192.0.2.10/24 h1 2027-01-02",
        ),
        (
            "service inspect --pretty web",
            "Route: http://a,port=1 Route api: http://a/api,port=2 Unhealthy: unready",
        ),
        ("service ps --no-resolve web", "ago (unready)"),
        (
            "info",
            "ACME Email: a@example.com Router Constraints: node.role==manager",
        ),
    ] {
        let out = words(&daemon, line);
        assert!(out.contains(shown), "{line}: {out}");
    }
    assert_eq!(words(&daemon, "route ls -q"), "https://shop.example");
    assert!(
        typed(&daemon, "route logs")
            .err
            .contains("h2 are missing: down")
    );
    assert!(typed(&daemon, "address ls").err.contains("route resume"));
}

#[test]
fn commands_send_their_requests() {
    let daemon = daemon("route-requests");
    for (line, request) in [
        ("route renew a", "POST /routes/a/renew"),
        ("route resume", "POST /routes/resume"),
        ("route logs a --tail 5", "GET /routes/logs?host=a&tail=5"),
        ("address move 192.0.2.10", "POST /addresses/192.0.2.10/move"),
        ("address move ::1 h2", "POST /addresses/::1/move?node=h2"),
        ("address rm 192.0.2.10/24", "DELETE /addresses/192.0.2.10"),
    ] {
        words(&daemon, line);
        // A move is followed by a look at its outcome.
        let mut sent = daemon.request_lines().into_iter().rev();
        assert_eq!(sent.find(|it| it != "GET /addresses").unwrap(), request);
    }
    assert_eq!(
        sent(
            &daemon,
            "address add 192.0.2.10/24 --interface e --constraint c --on-move j"
        ),
        json!({"Address": "192.0.2.10/24", "Interface": "e", "Constraints": ["c"], "OnMove": "j"})
    );
}

#[test]
fn flags_change_labels_and_settings() {
    let daemon = daemon("route-flags");
    let create = "service create -d --no-resolve-image --route http://a --route http://b --unhealthy unready i";
    let spec = sent(&daemon, create);
    assert_eq!(
        spec["Labels"],
        json!({"starling.route": "http://a", "starling.route.2": "http://b"})
    );
    let labels = &spec["TaskTemplate"]["ContainerSpec"]["Labels"];
    assert_eq!(*labels, json!({"starling.unhealthy": "unready"}));

    let update =
        "service update -d --route-add https://a,port=3 --route-rm api --unhealthy restart web";
    let spec = sent(&daemon, update);
    assert_eq!(
        spec["Labels"],
        json!({"starling.route": "https://a,port=3"})
    );
    assert!(!spec.to_string().contains("unhealthy"));

    let update = "swarm update --acme-directory https://d --trusted-proxy 10.0.0.0/8 --trusted-proxy ::1 --router-constraint=";
    assert_eq!(
        sent(&daemon, update)["Starling"],
        json!({"ACMEEmail": "a@example.com", "ACMEDirectory": "https://d", "TrustedProxies": ["10.0.0.0/8", "::1"], "RouterConstraints": []})
    );
    let spec = sent(&daemon, "user update ci --host c --host-rm a");
    assert_eq!(spec["Hosts"], json!(["b", "c"]));
}

#[test]
fn a_dry_run_shows_a_route_in_full() {
    let route = format!("https://{}.example,port=80,auth=users", "a".repeat(60));
    let plan = json!({"Diff": [{"Path": "Labels.starling.route", "New": route}]}).to_string();
    let daemon = start("route-plan", move |_| json(&plan));
    let out = words(
        &daemon,
        &format!("service create --no-resolve-image --dry-run --route {route} i"),
    );
    assert!(out.contains(&route), "{out}");
}
