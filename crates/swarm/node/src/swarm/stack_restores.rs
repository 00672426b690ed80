//! Tells the daemon which restores of stacks it has to carry out.

use super::Swarm;
use super::user_port::changed;
use model::stack::StackRestore;
use std::collections::BTreeSet;
use store::{Changed, Event};
use tokio::sync::watch;

fn may_change_work(event: &Event) -> bool {
    match event {
        Event::Stack(_) => true,
        Event::Node(Changed {
            new: Some(node), ..
        }) => !node.copies.list.is_empty(),
        _ => false,
    }
}

impl Swarm {
    /// Watches the names of the stacks that have an open restore, or one that has left copies behind. There are none unless this node is the leader.
    pub fn watch_stack_restores(&self) -> watch::Receiver<BTreeSet<String>> {
        let (sender, receiver) = watch::channel(BTreeSet::new());
        let swarm = self.clone();
        isolation::plain::spawn(async move {
            let mut phase = swarm.inner.phase.subscribe();
            loop {
                let manager = swarm.manager();
                let events = manager.as_ref().map(|it| it.all_events());
                let mut leadership = manager.as_ref().map(|it| it.leadership());
                let leads =
                    (leadership.as_mut()).is_some_and(|it| it.borrow_and_update().is_leader);
                let open = manager.filter(|_| leads).map(|manager| {
                    manager.local(|view| {
                        let has_work = |it: &StackRestore| {
                            it.is_open()
                                || !it.leftovers(view.nodes().map(AsRef::as_ref)).is_empty()
                        };
                        let open = view
                            .stacks()
                            .filter(|it| it.restore.as_deref().is_some_and(has_work));
                        BTreeSet::from_iter(open.map(|it| it.name.clone()))
                    })
                });
                let open = open.unwrap_or_default();
                if *sender.borrow() != open {
                    sender.send_replace(open);
                }
                let elected = async { leadership.as_mut()?.changed().await.ok() };
                tokio::select! {
                    _ = phase.changed() => {}
                    Some(()) = elected => {}
                    () = changed(events, may_change_work) => {}
                    () = sender.closed() => return,
                }
            }
        });
        receiver
    }
}
