//! Requests about users.

use super::*;
use model::actor::{Grant, UserRole};
use model::user::{Fingerprint, User, UserAction, UserCertificate, UserWrite};

fn certificate(byte: u8) -> UserCertificate {
    UserCertificate {
        fingerprint: Fingerprint([byte; 32]),
        expires_at: Timestamp(100),
        host: "m1".into(),
    }
}

pub(super) fn write(name: &str, action: UserAction) -> Write {
    let name = name.into();
    Write::User(Box::new(UserWrite {
        name,
        action,
        confirmed: Vec::new(),
    }))
}

pub(super) fn create(name: &str, grant: Grant, ca: &str) -> Write {
    let action = UserAction::Create {
        id: format!("id-{name}"),
        grant,
        certificate: certificate(1),
        ca: model::cluster::RootCa {
            cert_pem: ca.into(),
            key_pem: ca.into(),
        },
    };
    write(name, action)
}

pub(super) fn deployer(stacks: &[&str], ports: &[(u16, u16)]) -> Grant {
    Grant {
        role: UserRole::Deployer,
        stacks: stacks.iter().map(|stack| (*stack).to_owned()).collect(),
        ports: ports.iter().map(|(first, last)| *first..=*last).collect(),
        hosts: BTreeSet::new(),
        builds: false,
        disposable: false,
    }
}

fn ann(harness: &Harness) -> User {
    let users = &harness.store.cluster().unwrap().users;
    users.named("ann").unwrap().clone()
}

#[test]
fn of_two_concurrent_first_users_only_one_sets_the_ca() {
    let mut harness = Harness::new(&["a"]);
    let viewer = |name, ca| create(name, Grant::of(UserRole::Viewer), ca);
    let sent = [("ann", "one"), ("bob", "two"), ("eve", "one")];
    let sent = sent.map(|(name, ca)| harness.send(viewer(name, ca)));
    while harness.commit() {}
    let (done, again) = (Ok(Written::Done), Err(ControlError::OutOfSequence));
    let replies = sent.map(|token| harness.replies.remove(&token).unwrap());
    assert_eq!(replies, [done.clone(), again, done]);
    let taken = harness.execute(viewer("ann", "one"));
    assert!(matches!(taken, Err(ControlError::AlreadyExists(_))));
}

#[test]
fn invalid_users_are_refused() {
    let mut harness = Harness::new(&["a"]);
    let mut viewer = deployer(&["shop"], &[]);
    viewer.role = UserRole::Viewer;
    for (name, grant, why) in [
        ("Root", Grant::of(UserRole::Admin), "reserved"),
        ("a b", Grant::of(UserRole::Admin), "invalid name"),
        ("ann", viewer, "only a deployer"),
        ("ann", deployer(&[], &[]), "at least one stack"),
        ("ann", deployer(&["*"], &[]), "needs a start"),
        ("ann", deployer(&["shop"], &[(9, 8)]), "port range 9-8"),
        ("ann", deployer(&["shop"], &[(0, 8)]), "port range 0-8"),
    ] {
        let error = harness.execute(create(name, grant, "ca")).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
    assert_eq!(harness.store.cluster().unwrap().users, Default::default());
}

#[test]
fn only_a_loss_of_rights_counts_as_a_reduction() {
    let mut harness = Harness::new(&["a"]);
    let monitor = Grant::of(UserRole::Monitor);
    harness.execute(create("ann", monitor, "ca")).unwrap();
    for (grant, reduces) in [
        (Grant::of(UserRole::Viewer), false),
        (deployer(&["a"], &[(80, 90)]), true),
        (deployer(&["a", "b"], &[(80, 84), (85, 99)]), false),
        (deployer(&["a", "b"], &[(81, 99)]), true),
        (deployer(&["b"], &[(81, 99)]), true),
        (Grant::of(UserRole::Admin), false),
        (Grant::of(UserRole::Viewer), true),
    ] {
        let before = ann(&harness);
        let (version, shown) = (before.version, format!("{grant:?}"));
        let update = write("ann", UserAction::Update { version, grant });
        harness.execute(update.clone()).unwrap();
        assert_eq!(
            ann(&harness).reductions > before.reductions,
            reduces,
            "{shown}"
        );
        assert_eq!(harness.execute(update), Err(ControlError::OutOfSequence));
    }
}

#[test]
fn only_the_current_unexpired_certificate_identifies_a_user() {
    let mut harness = Harness::new(&["a"]);
    let admin = Grant::of(UserRole::Admin);
    harness.execute(create("ann", admin, "ca")).unwrap();
    let known = |harness: &Harness, now| {
        let users = &harness.store.cluster().unwrap().users;
        [1, 2].map(|byte| {
            users
                .identify(Fingerprint([byte; 32]), Timestamp(now))
                .is_some()
        })
    };
    assert_eq!(known(&harness, 99), [true, false]);
    assert_eq!(known(&harness, 100), [false, false]);
    let renew = |id: &str| {
        let (id, certificate) = (id.into(), certificate(2));
        write("ann", UserAction::Renew { id, certificate })
    };
    let stale = harness.execute(renew("an earlier ann"));
    assert_eq!(stale, Err(ControlError::OutOfSequence));
    harness.execute(renew("id-ann")).unwrap();
    assert_eq!(known(&harness, 99), [false, true]);
    harness.execute(write("ann", UserAction::Remove)).unwrap();
    assert_eq!(known(&harness, 99), [false, false]);
}
