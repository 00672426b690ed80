//! The checks that this host runs for `swarm doctor`.

use super::Networks;
use crate::host::unix_nanos;
use model::Timestamp;
use model::doctor::{Decrypted, Examination, Symptoms};
use network::doctor::connect;
use notation::error::with_causes;

impl Networks {
    /// Runs all checks concurrently. It takes as long as the slowest one, which has a timeout.
    pub(crate) async fn examine(&self, examination: &Examination) -> Symptoms {
        let encrypted = async {
            match examination.encrypted {
                true => tokio::join!(
                    self.plane.try_encrypted(examination),
                    self.plane.try_decrypted(examination)
                ),
                false => (None, Decrypted::default()),
            }
        };
        let (tunnels, (encrypted, decrypted), connections, (resolvers, silent_resolvers)) = tokio::join!(
            self.plane.try_tunnels(examination),
            encrypted,
            connect(&examination.connect),
            self.plane.silent_resolvers(),
        );
        Symptoms {
            clock: Timestamp(unix_nanos()),
            tunnels: tunnels.map_err(|error| with_causes(&error)),
            encrypted,
            connections,
            resolvers,
            silent_resolvers,
            decrypted,
            problems: None,
        }
    }
}
