//! Warns of the records that `provider set --record` leaves alone.

use client::Result;
use console::session::Session;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

/// How long the names may take to resolve. `swarm doctor` makes the same check.
const LOOKUP_LIMIT: Duration = Duration::from_secs(3);

/// The swarm moves the A or the AAAA record of a name, and never both.
pub(crate) async fn warn_of_other_family(session: &Session, provider: &str) -> Result<()> {
    let all = crate::provider::list(session).await?.into_iter();
    let mut records = Vec::new();
    for it in all.filter(|it| it.name == provider) {
        let calls = it
            .calls
            .into_iter()
            .filter(|call| it.records.contains(&call.subject));
        records.extend(calls.filter_map(|it| Some((it.value.parse::<IpAddr>().ok()?, it.subject))));
    }
    let (sender, mut warnings) = tokio::sync::mpsc::unbounded_channel();
    // A lookup cannot be canceled, and the runtime would wait for one of its own threads.
    std::thread::spawn(move || {
        for (own, name) in records {
            let mut found = (format!("{name}."), 0)
                .to_socket_addrs()
                .into_iter()
                .flatten();
            if let Some(other) = found.find(|it| it.is_ipv4() != own.is_ipv4()) {
                drop(sender.send(format!(
                    "WARNING: {name} also resolves to {}, and the swarm does not move that record. Remove it, unless it is that of a proxy.",
                    other.ip()
                )));
            }
        }
    });
    let show = async {
        while let Some(warning) = warnings.recv().await {
            session.console.line_err(warning);
        }
    };
    let _ = tokio::time::timeout(LOOKUP_LIMIT, show).await;
    Ok(())
}
