//! `/stacks`. The leader's tests cover what the writes do.

use crate::fake::Fake;
use crate::{spec, start};
use model::control::Write;
use model::stack::{
    DEFAULT_TIMEOUT, Stack, StackAction, StackCause, StackMember, StackOutcome, StackRevision,
};
use serde_json::json;
use std::sync::Arc;

/// Gives `stack` two revisions of `service`: one with another image, and the current one.
fn record(fake: &Fake, stack: &str, service: &str) {
    let new = Arc::clone(&fake.service(service).spec);
    let mut old = (*new).clone();
    Arc::make_mut(&mut old.task).container.image = "busybox:0".into();
    old.registry_auth = Some(model::service::RegistryAuth("password".into()));
    let revisions = [(1, Arc::new(old)), (2, new)].map(|(number, spec)| {
        let services = vec![StackMember {
            spec,
            revision: number,
            is_written: true,
        }];
        Arc::new(StackRevision {
            number,
            outcome: StackOutcome::Succeeded,
            services,
            ..Default::default()
        })
    });
    fake.state().stack = Some(Arc::new(Stack {
        restore: None,
        name: stack.into(),
        revisions: revisions.into(),
        ..Default::default()
    }));
}

fn last_action(fake: &Fake) -> StackAction {
    match fake.state().writes.pop() {
        Some(Write::Stack(write)) => write.action,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn the_history_and_a_dry_run_show_differences_and_no_credentials() {
    let (server, fake) = start();
    server.create("web").await;
    server
        .post("/stacks/shop/rollback", json!({}))
        .await
        .expect(400);
    record(&fake, "shop", "web");
    let history = server.get("/stacks/shop/history").await.expect(200);
    assert!(!history.text().contains("password"));
    let web = &history.json()["Revisions"][1]["Services"][0];
    assert_eq!(
        json!([web["Action"], web["Runs"], web["Diff"][0]["Old"]]),
        json!(["update", 2, "busybox:0"])
    );
    let last = server.get("/stacks/shop/history?last=1").await.json();
    assert_eq!(last["Revisions"][0]["Number"], 2);
    let plan = server
        .post("/stacks/shop/rollback?dryRun=1", json!({}))
        .await
        .expect(200);
    assert_eq!(plan.json()["Services"][0]["Diff"][0]["New"], "busybox:0");
    assert!(plan.text().contains("restores no data in volumes"));
    assert_eq!(fake.state().writes.len(), 1);
    server
        .post("/stacks/shop/rollback", json!({}))
        .await
        .expect(200);
    assert_eq!(last_action(&fake), StackAction::Rollback(1));
}

#[tokio::test]
async fn a_deploy_is_one_write_and_bad_input_is_none() {
    let (server, fake) = start();
    server.create("web").await;
    let (version, web) = (fake.service("web").meta.version, spec("web", json!({})));
    for body in [
        json!({"Timeout": 5}),
        json!({"Atomic": true, "Timeout": -1}),
        json!({"Services": [{}]}),
        json!({"Services": [{"Spec": 1}]}),
        json!({"Services": [{"Spec": web, "RegistryAuth": "?"}]}),
    ] {
        server.post("/stacks/shop/deploy", body).await.expect(400);
    }
    server
        .post("/stacks/shop/deploy?dryRun=1", json!({}))
        .await
        .expect(200);
    assert_eq!(fake.state().writes.len(), 1);
    for (sent, written) in [(version, version), (version + 1, u64::MAX)] {
        let body = json!({"Atomic": true, "Services": [{"Spec": web, "Version": sent}, {"Spec": spec("db", json!({}))}]});
        server.post("/stacks/shop/deploy", body).await.expect(200);
        let StackAction::Deploy(plan) = last_action(&fake) else {
            panic!("not a deploy")
        };
        assert!(plan.services.iter().map(|it| it.version).eq([written, 0]));
        assert_eq!(plan.timeout, Some(DEFAULT_TIMEOUT));
    }
}

#[tokio::test]
async fn a_deployer_sees_only_the_history_of_its_stacks() {
    let (server, fake, _) = crate::deployers::start().await;
    for (stack, is_shown) in [("shop", true), ("bank", false)] {
        record(&fake, stack, &format!("{stack}_x"));
        let history = server
            .get(&format!("/stacks/{stack}/history"))
            .await
            .expect(200);
        assert_eq!(history.text().contains("busybox"), is_shown);
    }
}

#[tokio::test]
async fn the_revision_to_which_a_stack_has_returned_is_not_the_default() {
    let (server, fake) = start();
    server.create("web").await;
    record(&fake, "shop", "web");
    let mut stack = Arc::unwrap_or_clone(fake.state().stack.take().unwrap());
    let back = StackRevision {
        number: 4,
        cause: StackCause::Return,
        ..stack.last().unwrap().clone()
    };
    stack.revisions.push(Arc::new(back));
    fake.state().stack = Some(Arc::new(stack));
    let refusal = server
        .post("/stacks/shop/rollback", json!({}))
        .await
        .expect(400);
    assert!(refusal.text().contains("returned to revision 2 already"));
    fake.state().services.clear();
    server
        .post("/stacks/shop/rollback", json!({}))
        .await
        .expect(200);
    assert_eq!(last_action(&fake), StackAction::Rollback(2));
}

#[tokio::test]
async fn the_history_names_the_secrets_and_configs_that_it_needs() {
    let (server, fake) = start();
    let file = |name: &str| json!({"Name": name, "UID": "0", "GID": "0", "Mode": 292});
    let mut web = spec("web", json!({}));
    let container = &mut web["TaskTemplate"]["ContainerSpec"];
    container["Secrets"] = json!([{"SecretID": "s1", "SecretName": "key", "File": file("key")}]);
    container["Configs"] = json!([{"ConfigID": "c1", "ConfigName": "site", "File": file("site")}]);
    server.post("/services/create", web).await.expect(201);
    record(&fake, "shop", "web");
    fake.state().services.clear();
    let history = server.get("/stacks/shop/history").await.json();
    assert_eq!(history["Kept"], json!(["c1", "s1"]));
}
