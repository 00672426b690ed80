//! Requests of users, and of the monitor's socket.

use crate::client::Server;
use crate::fake::{self, Fake, NOW};
use api::Peer;
use api::events::{EventHub, event};
use futures_util::stream;
use model::Timestamp;
use model::actor::{Grant, UserRole};
use model::user::{Fingerprint, User, UserCertificate};
use serde_json::json;
use std::sync::Arc;
use test_support::DEADLINE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::timeout;

const CERTIFICATE: Fingerprint = Fingerprint([7; 32]);

/// One set of backends, with root's socket and that of a user or a monitor.
struct Servers {
    root: Server,
    other: Server,
    fake: Fake,
    events: EventHub,
    changes: watch::Sender<()>,
}

impl Servers {
    fn start(peer: Peer) -> Servers {
        let directory = tempfile::tempdir().unwrap();
        let (api, fake) = fake::api(directory.path());
        let (changes, changed) = watch::channel(());
        let served = api.clone();
        let other = Server::with(
            tempfile::tempdir().unwrap(),
            move |listener, stop| async move {
                let accept = |cx: &mut std::task::Context<'_>| {
                    listener.poll_accept(cx).map_ok(|(it, _)| it).map(Some)
                };
                let accepted = stream::poll_fn(accept);
                if peer == Peer::User {
                    let users =
                        futures_util::TryStreamExt::map_ok(accepted, |it| (it, CERTIFICATE));
                    api::serve_users(served, users, changed, stop).await;
                } else {
                    api::serve_connections(served, accepted, peer, stop).await;
                }
            },
        );
        let events = api.events.clone();
        let root = Server::start(api, directory);
        Servers {
            root,
            other,
            fake,
            events,
            changes,
        }
    }

    fn set_user(&self, role: Option<UserRole>, reductions: u64) {
        let user = role.map(|role| User {
            id: "u1".into(),
            name: "ann".into(),
            grant: Grant::of(role),
            certificate: UserCertificate {
                fingerprint: CERTIFICATE,
                expires_at: Timestamp(NOW + 1),
                host: "m1".into(),
            },
            version: 1,
            reductions,
            created_at: Timestamp(NOW),
        });
        Arc::make_mut(self.fake.state().cluster.as_mut().unwrap())
            .users
            .list = Vec::from_iter(user);
        self.changes.send_replace(());
    }

    /// Opens the event stream and reads the head of the response.
    async fn follow(&self) -> UnixStream {
        let mut stream = UnixStream::connect(self.other.socket()).await.unwrap();
        stream
            .write_all(b"GET /events HTTP/1.1\r\nHost: api\r\n\r\n")
            .await
            .unwrap();
        let mut head = [0; 12];
        stream.read_exact(&mut head).await.unwrap();
        assert_eq!(&head, b"HTTP/1.1 200");
        stream
    }
}

#[tokio::test]
async fn the_role_is_looked_up_for_each_request() {
    let servers = Servers::start(Peer::User);
    let user = &servers.other;
    user.get("/_ping").await.expect(401);
    servers.set_user(Some(UserRole::Viewer), 0);
    user.get("/secrets").await.expect(200);
    for (server, name, role) in [(user, "ann", "viewer"), (&servers.root, "root", "admin")] {
        let caller = json!({"Name": name, "Spec": {"Role": role}});
        assert_eq!(server.get("/whoami").await.json(), caller);
    }
    assert_eq!(
        user.get("/swarm").await.expect(403).message(),
        "access denied: ann has the role viewer, and GET /swarm needs the role admin"
    );
    let spec = crate::spec("web", json!({}));
    user.post("/services/create", spec.clone())
        .await
        .expect(403);
    assert_eq!(servers.fake.state().writes, []);
    servers.set_user(Some(UserRole::Admin), 0);
    user.post("/services/create", spec).await.expect(201);
    servers.set_user(None, 0);
    user.get("/services").await.expect(401);
}

#[tokio::test]
async fn a_stream_ends_when_its_user_loses_rights() {
    for (role, reductions) in [(None, 0), (Some(UserRole::Monitor), 1)] {
        let servers = Servers::start(Peer::User);
        servers.set_user(Some(UserRole::Viewer), 0);
        let mut stream = servers.follow().await;
        servers.set_user(role, reductions);
        let ended = timeout(DEADLINE, stream.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "{role:?}");
    }
}

#[tokio::test]
async fn a_monitor_sees_labels_but_no_variables_or_commands() {
    let servers = Servers::start(Peer::Monitor);
    let mut spec = crate::spec("web", json!({}));
    spec["TaskTemplate"]["ContainerSpec"] = json!({
        "Image": "busybox:1",
        "Env": ["A=hunter2"],
        "Command": ["hunter2"],
        "Args": ["hunter2"],
        "Healthcheck": {"Test": ["CMD", "hunter2"]},
    });
    servers
        .root
        .post("/services/create", spec)
        .await
        .expect(201);
    servers.fake.run_task("t1", "web");
    let exec = event(
        "container",
        "exec_start: hunter2",
        "c1",
        Default::default(),
        "local",
        NOW - 1,
    );
    servers.events.publish(exec);
    for (path, shown) in [
        ("/services", r#""tier":"front""#),
        ("/tasks", r#""State":"running""#),
        ("/events?until=1700000000", r#""Action":"exec_start""#),
    ] {
        assert!(servers.root.get(path).await.text().contains("hunter2"));
        let text = servers.other.get(path).await.expect(200).text();
        assert!(text.contains(shown) && !text.contains("hunter2"), "{text}");
    }
    let guess = r#"/events?until=1700000000&filters={"event":["exec_start: hunter2"]}"#;
    let guess = guess.replace('[', "%5B").replace(']', "%5D");
    assert_eq!(servers.other.get(&guess).await.expect(200).text(), "");
    for path in ["/services/web", "/configs", "/nodes/n1/engine/_ping"] {
        servers.other.get(path).await.expect(403);
    }
}

#[tokio::test]
async fn a_monitor_learns_nothing_about_mounts() {
    let servers = Servers::start(Peer::Monitor);
    let mount = event("volume", "mount", "data", [].into(), "local", NOW - 1);
    servers.events.publish(mount);
    let events = "/events?until=1700000000";
    assert!(servers.root.get(events).await.text().contains("data"));
    assert_eq!(servers.other.get(events).await.expect(200).text(), "");
    for filter in ["volume", "annotation"] {
        let path = format!(r#"/containers/json?filters={{"{filter}":{{"data":true}}}}"#);
        let refusal = servers.other.get(&path).await.expect(403).message();
        assert!(refusal.contains(filter), "{refusal}");
        // These backends have no engine, so this status means that the filter was admitted.
        servers.root.get(&path).await.expect(501);
    }
}

#[tokio::test]
async fn the_connections_of_a_user_are_limited() {
    let servers = Servers::start(Peer::User);
    servers.set_user(Some(UserRole::Viewer), 0);
    let mut open = Vec::new();
    for _ in 0..256 {
        open.push(servers.follow().await);
    }
    let mut surplus = UnixStream::connect(servers.other.socket()).await.unwrap();
    assert!(timeout(DEADLINE, surplus.read_u8()).await.unwrap().is_err());
    servers.root.get("/_ping").await.expect(200);
}

#[tokio::test]
async fn bad_requests_about_users_change_nothing() {
    let (server, fake) = crate::start();
    for (spec, certificate, why) in [
        (json!({"Role": "boss"}), json!({}), "invalid role"),
        (
            json!({"Role": "deployer", "Stacks": ["a"], "Ports": ["80-"]}),
            json!({}),
            "invalid port range",
        ),
        (json!({"Role": "admin"}), json!({"Expiry": -1}), "expiry"),
        (
            json!({"Role": "admin"}),
            json!({"Host": "m1:2376"}),
            "without a port",
        ),
        (json!({"Role": "admin"}), json!({}), "--api-port"),
    ] {
        let request = json!({"Name": "ann", "Spec": spec, "Certificate": certificate});
        let message = server
            .post("/users/create", request)
            .await
            .expect(400)
            .message();
        assert!(message.contains(why), "{message}");
    }
    assert_eq!(fake.state().writes, []);
}

#[tokio::test]
async fn the_host_names_of_a_deployer_are_normalized_and_shown() {
    let servers = Servers::start(Peer::User);
    servers.set_user(Some(UserRole::Deployer), 0);
    let update = async |host: &str| {
        let spec = json!({"Role": "deployer", "Stacks": ["shop"], "Hosts": [host]});
        servers.root.post("/users/ann/update?version=1", spec).await
    };
    update("a b").await.expect(400);
    assert!(update("*.Example.com.").await.status.is_success());
    let written = format!("{:?}", servers.fake.last_write());
    assert!(written.contains(r#"hosts: {"*.example.com"}"#), "{written}");
    {
        let mut state = servers.fake.state();
        let users = &mut Arc::make_mut(state.cluster.as_mut().unwrap()).users;
        users.list[0].grant.hosts.insert("a.example".into());
    }
    let shown = servers.root.get("/users/ann").await.json();
    assert_eq!(shown["Spec"]["Hosts"], json!(["a.example"]));
}
