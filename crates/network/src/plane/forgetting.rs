//! Lets datagrams find other members than those that are gone, after everything else: it takes a look at all connections of the
//! host for each container.

use super::parts;
use crate::kernel::Namespace;
use crate::nft;
use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::mpsc;

/// What comes in this time is done together.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct Forgetting(mpsc::UnboundedSender<Gone>);

struct Gone {
    from: Namespace,
    members: Vec<IpAddr>,
}

impl Forgetting {
    /// Ends when it is dropped.
    pub(crate) fn start() -> Forgetting {
        let (queue, mut waiting) = mpsc::unbounded_channel::<Gone>();
        tokio::spawn(async move {
            while let Some(first) = waiting.recv().await {
                tokio::time::sleep(PAUSE).await;
                let mut all = vec![first];
                while let Ok(next) = waiting.try_recv() {
                    match all.iter_mut().find(|gone| gone.from.is(&next.from)) {
                        Some(same) => same.members.extend(next.members),
                        None => all.push(next),
                    }
                }
                for Gone { from, members } in all {
                    if let Err(error) = parts::forget(&from, members).await {
                        let source = &error as &dyn Error;
                        tracing::debug!(
                            error = source,
                            "datagrams may go to members that are gone"
                        );
                    }
                }
            }
        });
        Forgetting(queue)
    }

    /// At once: datagrams to these ports that were led nowhere meet the rules again.
    pub(crate) async fn forget_untranslated(from: &Namespace, ports: Vec<u16>) {
        if !ports.is_empty()
            && let Ok(Err(error)) = from.run(move || nft::forget_untranslated(&ports)).await
        {
            tracing::warn!(%error, "senders of datagrams that came early may not reach a published port");
        }
    }

    /// Soon nothing in `from` sends datagrams to these members any more, unless they are chosen anew.
    pub(crate) fn forget(&self, from: Namespace, members: Vec<IpAddr>) {
        if !members.is_empty() {
            // Nobody listens only when the runtime ends.
            let _ = self.0.send(Gone { from, members });
        }
    }
}
