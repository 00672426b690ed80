//! Moves of volumes.

use super::{claim, id, registry_auth, text, texts, time};
use model::volume::copies::{Copies, Usage, VolumeCopy};
use model::volume::moves::*;
use model::volume::named::{NamedVolume, NamedVolumes};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use std::net::SocketAddr;
use std::sync::Arc;

fn phase() -> impl Strategy<Value = Phase> {
    use Phase::*;
    select(vec![
        Waiting, Copying, Stopping, Finishing, Starting, Done, Failed,
    ])
}

fn fault() -> impl Strategy<Value = Fault> {
    select(vec![
        Fault::Source,
        Fault::Receiver,
        Fault::Canceled,
        Fault::Other,
    ])
}

fn pass() -> impl Strategy<Value = Pass> {
    select(vec![Pass::First, Pass::Last])
}

fn progress() -> impl Strategy<Value = Progress> {
    any::<[u64; 3]>().prop_map(|[bytes, total, checked]| Progress {
        bytes,
        total,
        checked,
    })
}

pub fn volume_move() -> BoxedStrategy<Box<Move>> {
    let names = (
        id(),
        id(),
        text(),
        text(),
        text(),
        of(fault()),
        of(undone()),
    );
    (
        names,
        phase(),
        progress(),
        any::<bool>(),
        time(),
        of(time()),
    )
        .prop_map(|(names, phase, progress, copied, since, stopped_at)| {
            let (id, receiver, from, to, error, fault, undoes) = names;
            Box::new(Move {
                id,
                receiver,
                from,
                to,
                phase,
                progress,
                copied,
                since,
                stopped_at,
                error,
                fault,
                undoes,
            })
        })
        .boxed()
}

fn undone() -> BoxedStrategy<model::volume::moves::Undone> {
    let parts = (id(), id(), text());
    parts
        .prop_map(|(id, node, error)| model::volume::moves::Undone { id, node, error })
        .boxed()
}

pub fn leftovers() -> BoxedStrategy<Vec<Leftover>> {
    let spare = (time(), text(), any::<bool>()).prop_map(|(since, of, is_expired)| Spare {
        since,
        of: of.as_str().into(),
        is_expired,
    });
    let one = (id(), id(), text(), text(), any::<bool>(), of(spare));
    vec(
        one.prop_map(|(id, node, host, mark, is_handed_over, spare)| Leftover {
            spare,
            is_handed_over,
            id,
            node,
            host,
            mark,
        }),
        0..2,
    )
    .boxed()
}

pub fn move_change() -> BoxedStrategy<MoveChange> {
    prop_oneof![
        (id(), texts(), id()).prop_map(|(id, volumes, receiver)| MoveChange::Begin {
            id,
            volumes,
            receiver
        }),
        (id(), texts(), id(), undone()).prop_map(|it| MoveChange::Undo {
            id: it.0,
            volumes: it.1,
            receiver: it.2,
            undone: it.3,
        }),
        (id(), text(), pass(), progress(), any::<bool>()).prop_map(|it| MoveChange::Progress {
            id: it.0,
            volume: it.1,
            pass: it.2,
            progress: it.3,
            copied: it.4,
        }),
        (id(), phase(), text()).prop_map(|(id, phase, error)| MoveChange::Enter {
            id,
            phase,
            error
        }),
        (id(), fault(), text()).prop_map(|(id, fault, error)| MoveChange::Fail {
            id,
            fault,
            error
        }),
        (id(), text()).prop_map(|(id, volume)| MoveChange::Expire { id, volume }),
        (id(), text()).prop_map(|(id, volume)| MoveChange::Forget { id, volume }),
    ]
    .boxed()
}

pub fn move_orders() -> BoxedStrategy<Vec<Order>> {
    let addr = any::<([u8; 4], u16)>().prop_map(SocketAddr::from);
    let source = (id(), text(), of(addr)).prop_map(|(node, hostname, addr)| Source {
        node,
        hostname,
        addr,
    });
    let image = (text(), of(text()), of(registry_auth())).prop_map(|it| Image {
        reference: it.0,
        id: it.1,
        registry_auth: it.2,
    });
    let order = prop_oneof![
        (id(), claim(), id(), pass()).prop_map(|it| Order::Send {
            id: it.0,
            claim: Arc::new(it.1),
            receiver: it.2,
            pass: it.3,
        }),
        (id(), text(), source, pass(), vec(image, 0..2)).prop_map(|it| Order::Receive {
            id: it.0,
            volume: it.1,
            source: it.2,
            pass: it.3,
            images: it.4,
        }),
        (text(), text(), texts(), text()).prop_map(|(volume, mark, follows, adopted)| Order::Own {
            volume,
            mark,
            follows,
            adopted: Some(adopted).filter(|it| !it.is_empty())
        }),
        (id(), text()).prop_map(|(id, volume)| Order::Discard { id, volume }),
        (
            id(),
            text(),
            text(),
            text(),
            select(vec![Fate::Kept, Fate::Spare, Fate::Expired])
        )
            .prop_map(|it| Order::Retire {
                fate: it.4,
                id: it.0,
                volume: it.1,
                mark: it.2,
                name: it.3,
            }),
    ];
    vec(order, 0..3).boxed()
}

pub fn move_report() -> BoxedStrategy<Report> {
    let news = prop_oneof![
        (pass(), progress()).prop_map(|(pass, progress)| News::Progress { pass, progress }),
        (pass(), progress()).prop_map(|(pass, progress)| News::Copied { pass, progress }),
        text().prop_map(News::Failed),
        Just(News::Gone),
    ];
    (id(), text(), news)
        .prop_map(|(id, volume, news)| Report { id, volume, news })
        .boxed()
}

pub fn copies() -> impl Strategy<Value = Copies> {
    let usage = (any::<u64>(), time()).prop_map(|(bytes, written_at)| Usage { bytes, written_at });
    let copy = (text(), text(), text(), texts(), of(usage), any::<bool>());
    let copy = copy.prop_map(|it| VolumeCopy {
        name: it.0,
        volume: it.1,
        mark: it.2,
        follows: it.3,
        usage: it.4,
        is_settled: it.5,
    });
    let volume = (text(), text(), any::<bool>());
    let volume = volume.prop_map(|(name, stack, is_empty)| NamedVolume {
        stamp: name.repeat(2),
        name,
        stack,
        is_empty,
    });
    let named = vec(volume, 0..3).prop_map(|list| NamedVolumes { list: list.into() });
    (any::<bool>(), vec(copy, 0..3), of(named)).prop_map(|(is_reported, list, named)| Copies {
        named,
        is_reported,
        list: list.into(),
    })
}
