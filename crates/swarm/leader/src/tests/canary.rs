//! Promotions as requests, and their plans.

use super::*;
use model::network::{Port, Protocol, PublishMode};
use model::service::{EndpointSpec, RegistryAuth, UpdateState};

const LONG: Duration = Duration::from_secs(30);

fn promotion(harness: &Harness, id: &ServiceId) -> Write {
    let (id, version) = (id.clone(), harness.service(id).meta.version);
    Write::PromoteService { id, version }
}

fn with_canary(replicas: u64) -> ServiceSpec {
    ServiceSpec {
        update_canary: 1,
        ..replicated("web", replicas)
    }
}

#[test]
fn plans_stop_at_the_canaries_and_the_promotion_is_recorded() {
    let mut harness = Harness::new(&["a", "b"]);
    let web = harness.create(with_canary(3));
    harness.settle();
    let plan = |harness: &Harness, write| {
        let state = harness.store.clone();
        crate::plan(state, harness.now, &Limits::default(), write)
    };
    let update = Write::UpdateService {
        id: web.clone(),
        version: harness.service(&web).meta.version,
        spec: Arc::new(changed(&with_canary(3), |task| task.force_update += 1)),
    };
    let first = plan(&harness, update.clone()).unwrap();
    assert_eq!((first.replace.len(), first.fails), (1, false));
    let note = "the update of web would wait for a promotion of its canaries";
    assert_eq!(first.notes, [note]);
    harness.execute(update).unwrap();
    let early = harness.execute(promotion(&harness, &web));
    assert!(matches!(early, Err(ControlError::FailedPrecondition(_))));
    harness.settle();
    harness.advance(LONG);
    let rest = plan(&harness, promotion(&harness, &web)).unwrap();
    assert_eq!((rest.replace.len(), rest.fails), (2, false));
    harness.execute(promotion(&harness, &web)).unwrap();
    harness.settle();
    harness.advance(LONG);
    let status = harness.service(&web).update_status.clone().unwrap();
    assert_eq!(status.state, UpdateState::Completed);
    let records = harness.store.audit_records().into_iter();
    let promotions = records.filter(|it| it.action == "service.promote" && it.object == "web");
    assert_eq!(promotions.count(), 1);
}

#[test]
fn the_stable_spec_keeps_its_secrets_ports_and_credentials_until_the_promotion() {
    let on_host = |published| {
        let port = Port {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: 80,
            published,
            mode: PublishMode::Host,
            address: None,
        };
        Some(EndpointSpec {
            mode: None,
            ports: vec![port],
        })
    };
    let mut harness = Harness::new(&["a", "b"]);
    let key = harness.secret("key", 10);
    let mut one = with_secret(&with_canary(2), &key, "key");
    one.endpoint = on_host(80);
    one.registry_auth = Some(RegistryAuth("old".into()));
    let web = harness.create(one.clone());
    harness.settle();
    // Each node has a task on the fixed port, so the canary must take over its predecessor's.
    let mut two = changed(&with_canary(2), |task| {
        task.container.image = "other.example/image:2".into();
    });
    two.endpoint = on_host(80);
    harness.update(&web, two.clone()).unwrap();
    harness.settle();
    harness.advance(LONG);
    assert_eq!(harness.service(&web).why_not_promotable(), None);
    two.endpoint = on_host(81);
    harness.update(&web, two).unwrap();
    harness.settle();
    harness.advance(LONG);
    let published = |harness: &Harness| harness.service(&web).endpoint.ports[0].published;
    assert_eq!(published(&harness), 80);
    let previous = harness.service(&web).previous_spec.clone().unwrap();
    assert_eq!(*previous, one);
    let remove = Write::RemoveSecretOrConfig {
        id: key,
        kind: SecretOrConfigKind::Secret,
    };
    harness.execute(remove.clone()).unwrap_err();
    harness.execute(promotion(&harness, &web)).unwrap();
    harness.settle();
    harness.advance(LONG);
    assert_eq!(published(&harness), 81);
    harness.execute(remove).unwrap();
}

#[test]
fn a_job_cannot_have_canaries() {
    let job = ServiceSpec {
        mode: Mode::GlobalJob,
        ..with_canary(1)
    };
    let refused = Harness::new(&["a"]).execute(Write::CreateService(Arc::new(job)));
    assert!(refused.unwrap_err().to_string().contains("UpdateCanary"));
}
