//! The identity in use, which can be renewed without a restart.

use crate::Identity;
use crate::tls::{self, TlsError};
use rustls::{ClientConfig, ServerConfig};
use std::sync::{Arc, RwLock};

/// This node's identity and the TLS configurations derived from it. New connections use the latest.
pub struct Credentials {
    current: RwLock<Arc<Current>>,
}

/// One identity and its TLS settings.
pub struct Current {
    /// The key and the certificates.
    pub identity: Identity,
    /// For connections that this node accepts.
    pub server: Arc<ServerConfig>,
    /// For connections that this node opens.
    pub client: Arc<ClientConfig>,
}

impl Credentials {
    /// Builds the TLS settings for `identity`.
    pub fn new(identity: Identity) -> Result<Credentials, TlsError> {
        Ok(Credentials {
            current: RwLock::new(Arc::new(Current::new(identity)?)),
        })
    }

    /// Returns the newest identity.
    pub fn get(&self) -> Arc<Current> {
        let current = isolation::read_lock(&self.current);
        Arc::clone(&current)
    }

    /// Uses a renewed identity for new connections.
    pub fn replace(&self, identity: Identity) -> Result<(), TlsError> {
        let new = Arc::new(Current::new(identity)?);
        *isolation::write_lock(&self.current) = new;
        Ok(())
    }
}

impl Current {
    fn new(identity: Identity) -> Result<Current, TlsError> {
        Ok(Current {
            server: tls::server(&identity)?,
            client: tls::client(&identity)?,
            identity,
        })
    }
}
