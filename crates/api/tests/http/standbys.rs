//! Standbys in the list of volumes, and the route for failovers.

use crate::client::Server;
use crate::fake::{self, Fake, FakeState, NOW};
use model::control::{ControlError, Write, Written};
use model::volume::standby::{CopyStatus, Failover, Member, Standbys, Status};
use model::{Claim, ClaimState, NodeId, NodeState, Role, Timestamp};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const ROUTE: &str = "/swarm/claims/data/failover";

/// The leader's part, for a first claim whose failover is manual.
pub(crate) fn fail_over(
    state: &mut FakeState,
    to: &NodeId,
    force: bool,
) -> Result<Written, ControlError> {
    if !force {
        return Err(ControlError::FailedPrecondition("use --force".into()));
    }
    let claim = Arc::make_mut(&mut state.claims[0]);
    let failover = Failover {
        id: "f1".into(),
        from: claim.host.clone(),
        to: claim.standby_on(to).expect("a standby").clone(),
        is_forced: force,
        since: Timestamp(NOW),
        age: None,
        error: String::new(),
    };
    claim.standbys.get_or_insert_default().failover = Some(failover);
    Ok(Written::Done)
}

/// A swarm in which `data` is claimed on `beta`, which is down, and has four standbys.
fn swarm() -> (Server, Fake) {
    let (server, fake) = crate::start();
    let mut state = fake.state();
    let (mut standbys, mut status) = (Standbys::default(), Status::default());
    for (host, is_reachable, age) in [
        ("old", true, Some(50)),
        ("young", true, Some(20)),
        ("silent", false, Some(10)),
        ("empty", true, None),
    ] {
        state.nodes.push(fake::node(host, host, Role::Worker));
        let member = Member {
            id: host.into(),
            node: host.into(),
            host: host.into(),
        };
        standbys.members.push(member.clone());
        status.copies.push(CopyStatus {
            is_in_step: false,
            member,
            is_reachable,
            age: age.map(Duration::from_secs),
            bytes: 7,
            is_overdue: !is_reachable,
            error: String::new(),
        });
    }
    status.volumes.push("data".into());
    let beta = Arc::make_mut(&mut state.nodes[1].node);
    beta.status.state = NodeState::Down;
    let mut claim = Claim::with_mark("data".into(), "t1".into(), "db", beta, ClaimState::Marked);
    claim.standbys = Some(Box::new(standbys));
    state.claims.push(Arc::new(claim));
    state.standbys.push(status);
    drop(state);
    (server, fake)
}

#[tokio::test]
async fn a_failover_takes_the_youngest_reachable_copy_and_keeps_it_when_repeated() {
    let (server, fake) = swarm();
    for _ in 0..2 {
        let begun = server.post(&format!("{ROUTE}?force=1"), Value::Null).await;
        assert_eq!(begun.expect(202).json(), json!({"ID": "f1"}));
        assert!(matches!(fake.last_write(), Write::FailOver { to, .. } if to.as_str() == "young"));
        fake.state().standbys[0].copies[0].age = Some(Duration::ZERO);
    }
    let listed = server.get("/volumes?claims=1").await.expect(200).json();
    let shown = &listed["Starling"]["Claims"][0]["Standbys"];
    assert_eq!(shown["Failover"]["Phase"], "waiting");
    assert_eq!(shown["Members"][0]["Age"], 0);
    assert_eq!(shown["Members"][2]["Overdue"], true);
    assert_eq!(shown["Members"][3].get("Age"), None);
}

#[tokio::test]
async fn a_refusal_names_the_age_or_what_is_missing() {
    let (server, fake) = swarm();
    for (query, text) in [
        (
            "node=old",
            "use --force (the copy on old is 50 seconds old)",
        ),
        ("node=empty&force=1", "a complete copy"),
        ("node=silent&force=1", "no reachable standby"),
        ("node=alpha&force=1", "name old or young"),
    ] {
        let response = server.post(&format!("{ROUTE}?{query}"), Value::Null).await;
        let refusal = response.expect(400).text();
        assert!(refusal.contains(text), "{refusal}");
    }
    assert_eq!(fake.state().writes.len(), 1);
    fake.state().claims.clear();
    server.post(ROUTE, Value::Null).await.expect(404);
}

#[tokio::test]
async fn a_deploy_prints_the_problems_of_its_labels_and_a_lone_host_refuses_them() {
    let (server, fake) = crate::start();
    let problem = |service: &str| model::problem::Problem {
        service: service.into(),
        ..problems::Kind::StandbyLabel.warning(service, format!("{service} has none"), "mount one")
    };
    fake.state().problems = vec![problem("other"), problem("web")];
    let labels = json!({"starling.standby": "copies=1"});
    let mut spec = crate::spec("web", json!({"Replicated": {"Replicas": 1}}));
    spec["Labels"] = labels.clone();
    let said = server
        .post("/services/create", spec)
        .await
        .expect(201)
        .json();
    assert_eq!(
        said["Warnings"],
        json!(["WARNING: web has none; mount one"])
    );
    server
        .post("/volume-backups/labels", labels)
        .await
        .expect(400);
}

#[tokio::test]
async fn a_deploy_warns_of_host_files_without_a_named_volume() {
    let (server, fake) = crate::start();
    fake.state().problems = vec![model::problem::Problem {
        service: "web".into(),
        ..problems::Kind::HostFiles.warning("web", "web writes to /srv", "use a volume")
    }];
    let mut spec = crate::spec("web", json!({}));
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/srv", "Target": "/data"}]);
    let created = server.post("/services/create", spec).await.expect(201);
    assert_eq!(
        created.json()["Warnings"],
        json!(["WARNING: web writes to /srv; use a volume"])
    );
}
