use super::{text, texts, time};
use model::actor::{Grant, UserRole};
use model::cluster::RootCa;
use model::user::{Fingerprint, User, UserAction, UserCertificate, UserWrite, Users};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

fn grant() -> impl Strategy<Value = Grant> {
    let parts = (
        0..UserRole::ALL.len(),
        texts(),
        vec(any::<(u16, u16)>(), 0..3),
        texts(),
        any::<bool>(),
    );
    parts.prop_map(|(role, stacks, ports, hosts, builds)| Grant {
        builds,
        disposable: ports.len() == 1,
        hosts: hosts.into_iter().collect(),
        role: UserRole::ALL[role],
        stacks: stacks.into_iter().collect(),
        ports: ports.iter().map(|(first, last)| *first..=*last).collect(),
    })
}

fn certificate() -> impl Strategy<Value = UserCertificate> {
    (any::<[u8; 32]>(), time(), text()).prop_map(|(digest, expires_at, host)| UserCertificate {
        fingerprint: Fingerprint(digest),
        expires_at,
        host,
    })
}

fn ca() -> impl Strategy<Value = RootCa> {
    (text(), text()).prop_map(|(cert_pem, key_pem)| RootCa { cert_pem, key_pem })
}

pub fn users() -> BoxedStrategy<Users> {
    let user = (
        text(),
        text(),
        grant(),
        certificate(),
        any::<[u64; 2]>(),
        time(),
    );
    let user = user.prop_map(|(id, name, grant, certificate, numbers, created_at)| User {
        id,
        name,
        grant,
        certificate,
        version: numbers[0],
        reductions: numbers[1],
        created_at,
    });
    let stamps = || proptest::collection::btree_map(text(), text(), 0..3);
    let users = (of(ca()), vec(user, 0..3), stamps(), stamps());
    users
        .prop_map(|(ca, list, disposable, disposed)| Users {
            ca,
            list,
            disposable,
            disposed,
        })
        .boxed()
}

pub fn user_write() -> BoxedStrategy<UserWrite> {
    let action = prop_oneof![
        (text(), grant(), certificate(), ca()).prop_map(|(id, grant, certificate, ca)| {
            UserAction::Create {
                id,
                grant,
                certificate,
                ca,
            }
        }),
        (any::<u64>(), grant()).prop_map(|(version, grant)| UserAction::Update { version, grant }),
        (text(), certificate()).prop_map(|(id, certificate)| UserAction::Renew { id, certificate }),
        Just(UserAction::Remove),
    ];
    let write = (text(), action, texts()).prop_map(|(name, action, confirmed)| UserWrite {
        name,
        action,
        confirmed,
    });
    write.boxed()
}
