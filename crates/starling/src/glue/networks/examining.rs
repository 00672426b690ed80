//! What this host tries when `swarm doctor` is asked for.

use super::Networks;
use crate::causes::told;
use crate::glue::host::unix_nanos;
use model::Timestamp;
use model::doctor::{Decrypted, Examination, Symptoms};
use network::doctor::connect;

impl Networks {
    /// Tries everything at once: it takes as long as the slowest part, which has a limit.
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
            tunnels: tunnels.map_err(|error| told(&error.into())),
            encrypted,
            connections,
            resolvers,
            silent_resolvers,
            decrypted,
            problems: None,
        }
    }
}
