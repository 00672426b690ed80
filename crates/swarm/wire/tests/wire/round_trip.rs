//! Every type survives a round trip over the wire, and unknown values are rejected.

use crate::any::*;
use crate::messages::*;
use model::assignment::Assignments;
use model::control::{ControlError, Found, Query, Write, WriteRequest, Written};
use model::logs::{LogMessage, LogOptions, LogSelector, LogStream};
use model::snapshot::Snapshot;
use model::{Change, Proposal};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use prost::Message;
use std::sync::Arc;
use wire::log::{decode_entry, decode_snapshot, encode_entry, encode_snapshot, formats};
use wire::{DecodeError, pb};

/// Encodes and decodes a message, so that no test depends on how the generated types hold a value.
fn over_the_wire<M: Message + Default>(message: &M) -> M {
    M::decode(message.encode_to_vec().as_slice()).expect("own bytes decode")
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn entries(batch in any::<u64>(), proposals in vec(proposal(), 0..4)) {
        let bytes = encode_entry(0, batch, &proposals);
        let entry = decode_entry(&bytes).unwrap();
        prop_assert_eq!(entry.batch, batch);
        prop_assert_eq!(&entry.proposals, &proposals);
        prop_assert_eq!(encode_entry(0, batch, &entry.proposals), bytes);
    }

    #[test]
    fn snapshots(snapshot in snapshot()) {
        prop_assert_eq!(decode_snapshot(&encode_snapshot(&snapshot)).unwrap(), snapshot);
    }

    #[test]
    fn torn_or_flipped_bytes_never_panic(snapshot in snapshot(), at in any::<prop::sample::Index>(), flip in any::<u8>()) {
        let mut bytes = encode_snapshot(&snapshot);
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        let _ = decode_snapshot(&bytes);
        bytes.truncate(at);
        let _ = decode_snapshot(&bytes);
        let _ = decode_entry(&bytes);
    }

    #[test]
    fn write_requests(id in request_id(), write in write(), retry_after in proptest::option::of(request_id())) {
        let request = WriteRequest { id, actor: model::Actor::root().into(), write, retry_after };
        let message = over_the_wire(&pb::control::WriteRequest::from(&request));
        prop_assert_eq!(WriteRequest::try_from(message).unwrap(), request);
    }

    #[test]
    fn write_replies(result in prop_oneof![
        written().prop_map(Ok),
        control_error().prop_map(Err),
    ]) {
        let message = over_the_wire(&pb::control::WriteReply::from(&result));
        prop_assert_eq!(<Result<Written, ControlError>>::try_from(message).unwrap(), result);
    }

    #[test]
    fn queries(query in query()) {
        let message = over_the_wire(&pb::control::QueryRequest::from(&query));
        prop_assert_eq!(Query::try_from(message).unwrap(), query);
    }

    #[test]
    fn answers(result in prop_oneof![3 => found().prop_map(Ok), 1 => control_error().prop_map(Err)]) {
        let message = over_the_wire(&pb::control::QueryReply::from(&result));
        prop_assert_eq!(<Result<Found, ControlError>>::try_from(message).unwrap(), result);
    }

    #[test]
    fn assignments_to_agents(assignments in assignments()) {
        let message = over_the_wire(&pb::dispatcher::Assignments::from(&assignments));
        prop_assert_eq!(Assignments::try_from(message).unwrap(), assignments);
    }

    #[test]
    fn reports(sequence in any::<u64>(), updates in vec((id(), task_status()), 0..4)) {
        let message = over_the_wire(&wire::dispatcher::report(sequence, &updates));
        prop_assert_eq!(message.sequence, sequence);
        prop_assert_eq!(wire::dispatcher::reported(message).unwrap(), updates);
    }

    #[test]
    fn log_requests(
        services in vec(id(), 0..3), tasks in vec(id(), 0..3), flags in any::<[bool; 4]>(),
        tail in of(any::<u64>()), since in of(time()), until in of(time()),
    ) {
        let selector = LogSelector { services, tasks };
        let [stdout, stderr, follow, mark] = flags;
        let options = LogOptions { stdout, stderr, follow, tail, since, until, mark };
        let message = over_the_wire(&wire::logs::read_request(&selector, &options));
        prop_assert_eq!(wire::logs::read_request_parts(message).unwrap(), (selector, options));
    }

    #[test]
    fn log_lines(
        task in id(), service in id(), node in id(), time in time(),
        stream in prop_oneof![Just(LogStream::Stdout), Just(LogStream::Stderr)], data in vec(any::<u8>(), 0..9),
    ) {
        let frame = wire::logs::frame(&task, stream, time, data.clone());
        prop_assert_eq!(wire::logs::frame_stream(&over_the_wire(&frame)).unwrap(), stream);
        let line = LogMessage { task, service, node, stream, time, data };
        let message = over_the_wire(&pb::logs::Message::from(line.clone()));
        prop_assert_eq!(LogMessage::try_from(message).unwrap(), line);
    }
}

#[test]
fn tasks_share_their_spec_again_also_with_their_service() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut make = |strategy: proptest::strategy::BoxedStrategy<(model::Service, model::Task)>| {
        strategy.new_tree(&mut runner).unwrap().current()
    };
    use proptest::strategy::ValueTree;
    let (service, task) = make((service(), task()).boxed());
    let (mut one, mut two, mut other) = (task.clone(), task.clone(), task);
    for task in [&mut one, &mut two] {
        task.service = service.id.clone();
        task.spec = service.spec.task.clone();
    }
    other.spec = Arc::new(model::TaskSpec::default());
    let before = Snapshot {
        services: vec![Arc::new(service)],
        tasks: vec![one.into(), two.into(), other.into()],
        ..Snapshot::default()
    };
    let bytes = encode_snapshot(&before);
    assert_eq!(
        pb::log::Snapshot::decode(bytes.as_slice())
            .unwrap()
            .templates
            .len(),
        2
    );
    let after = decode_snapshot(&bytes).unwrap();
    assert_eq!(after, before);
    assert!(Arc::ptr_eq(&after.tasks[0].spec, &after.tasks[1].spec));
    assert!(Arc::ptr_eq(
        &after.tasks[0].spec,
        &after.services[0].spec.task
    ));
    assert!(!Arc::ptr_eq(&after.tasks[0].spec, &after.tasks[2].spec));
}

#[test]
fn revisions_share_their_spec_again_with_the_service() {
    use proptest::strategy::ValueTree;
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut make = || service().new_tree(&mut runner).unwrap().current();
    let (mut service, other) = (make(), make());
    let revision = |number, spec: &Arc<model::ServiceSpec>| model::service::Revision {
        number,
        spec: Arc::clone(spec),
        created_at: model::Timestamp(number.cast_signed()),
        cause: model::service::RevisionCause::Update,
        user: "ann".into(),
        is_unpromoted: false,
    };
    service.previous_spec = Some(Arc::new(make().spec.as_ref().clone()));
    let previous = service.previous_spec.clone().unwrap();
    service.history = vec![
        revision(1, &other.spec),
        revision(2, &previous),
        revision(3, &service.spec),
    ];
    let before = Snapshot {
        services: vec![Arc::new(service)],
        ..Snapshot::default()
    };
    let bytes = encode_snapshot(&before);
    let after = decode_snapshot(&bytes).unwrap();
    assert_eq!(after, before);
    let service = &after.services[0];
    assert!(Arc::ptr_eq(&service.history[2].spec, &service.spec));
    assert!(Arc::ptr_eq(
        &service.history[1].spec,
        service.previous_spec.as_ref().unwrap()
    ));
}

#[test]
fn secrets_are_not_printed() {
    use prost::bytes::Bytes;
    let text = "hunter2-hunter2";
    let secret = || text.to_owned();
    let spec = pb::objects::SecretOrConfigSpec {
        data: Bytes::from_static(text.as_bytes()),
        ..Default::default()
    };
    let secret_or_config = pb::objects::SecretOrConfig {
        spec: Some(spec.clone()),
        ..Default::default()
    };
    let token = pb::objects::LabelledToken {
        secret: secret(),
        ..Default::default()
    };
    let ca = pb::objects::RootCa {
        key_pem: secret(),
        ..Default::default()
    };
    let cluster = pb::objects::Cluster {
        worker_token: secret(),
        manager_token: secret(),
        tokens: vec![token.clone()],
        ca: Some(ca.clone()),
        ..Default::default()
    };
    let update = pb::log::UpdateCluster {
        worker_token: Some(secret()),
        manager_token: Some(secret()),
        ..Default::default()
    };
    let auth = pb::objects::RegistryAuth { value: secret() };
    let malformed = model::SecretOrConfig::try_from(secret_or_config.clone()).unwrap_err();
    for shown in [
        format!("{secret_or_config:?} {spec:?} {malformed:?} {malformed}"),
        format!("{token:?} {ca:?} {cluster:?} {update:?} {auth:?}"),
    ] {
        assert!(!shown.contains(text), "{shown}");
        assert!(
            !shown.contains(&format!("{:?}", text.as_bytes())),
            "{shown}"
        );
    }
}

#[test]
fn unknown_values_are_rejected() {
    let newer = pb::log::Entry {
        format: formats::NEWEST + 1,
        ..Default::default()
    };
    let error = decode_entry(&newer.encode_to_vec()).unwrap_err();
    assert!(
        error.to_string().contains("of the log entry is unknown"),
        "{error}"
    );

    let unknown_change = pb::log::Entry {
        format: formats::NEWEST,
        proposals: vec![pb::log::Proposal {
            changes: vec![pb::log::Change { change: None }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let error = decode_entry(&unknown_change.encode_to_vec()).unwrap_err();
    assert!(matches!(error, DecodeError::Missing(_)), "{error}");

    for state in [0, 63, 800] {
        let status = pb::objects::TaskStatus {
            state,
            ..Default::default()
        };
        let error = model::TaskStatus::try_from(status).unwrap_err();
        assert!(
            matches!(error, DecodeError::UnknownEnum { value, .. } if value == state),
            "{error}"
        );
    }

    let dangling = pb::log::Snapshot {
        format: formats::NEWEST,
        tasks: vec![pb::objects::Task {
            template: 7,
            ..Default::default()
        }],
        ..Default::default()
    };
    let error = decode_snapshot(&dangling.encode_to_vec()).unwrap_err();
    assert!(
        matches!(error, DecodeError::OutOfRange { value: 7, .. }),
        "{error}"
    );

    assert!(matches!(
        decode_entry(b"\xff\xff\xff"),
        Err(DecodeError::Malformed(_))
    ));
}

/// Fields that a 0.1.0 manager would drop or fail on are reported by name. Fields that it knows are not.
#[test]
fn fields_missing_from_an_older_format_are_named() {
    let proposal = |changes: Vec<Change>| Proposal {
        request: None,
        at: model::Timestamp(1),
        changes,
    };
    let raise = Change::RaiseFormat {
        format: formats::NEWEST,
    };
    let news = formats::news(&proposal(vec![raise.clone()]), 2).expect("it is new");
    assert_eq!(news.what, "\"raise format\" in a Change");
    assert!(news.is_vital);
    assert_eq!(formats::news(&proposal(vec![raise]), formats::NEWEST), None);

    let spec = Arc::new(model::ServiceSpec::default());
    let node = model::Node {
        certificate: None,
        copies: Default::default(),
        id: "n".into(),
        meta: model::Meta::default(),
        spec: model::NodeSpec::default(),
        role: model::Role::Worker,
        description: Some(model::NodeDescription {
            features: model::feature::Release::V0_1.features(),
            ..Default::default()
        }),
        status: model::node::NodeStatus::default(),
        manager: None,
    };
    let plain = vec![
        Change::CreateService {
            id: "s".into(),
            spec,
        },
        Change::CreateNode(Box::new(node)),
        Change::SetTaskStatus {
            id: "t".into(),
            status: model::TaskStatus::new(
                model::TaskState::Running,
                model::Timestamp(1),
                "started",
            ),
        },
    ];
    // New fields are absent when they have their default.
    assert_eq!(formats::news(&proposal(plain), formats::OLDEST), None);
}

#[test]
fn fields_that_an_older_leader_would_skip_are_named() {
    let named = |write: &Write| {
        assert_eq!(formats::news_of_write(write, formats::NEWEST), None);
        formats::news_of_write(write, 2).map(|news| news.what)
    };
    let mut spec = model::ServiceSpec::default();
    assert_eq!(named(&Write::CreateService(spec.clone().into())), None);
    Arc::make_mut(&mut spec.task).container.drain_period = Some(std::time::Duration::ZERO);
    let update = Write::UpdateService {
        id: "s".into(),
        version: 1,
        spec: spec.into(),
    };
    assert_eq!(
        named(&update).unwrap(),
        "\"drain period\" in a ContainerSpec"
    );
}
