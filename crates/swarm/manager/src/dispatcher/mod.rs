//! Sessions between agents and the leader. Passes agent messages to the driver, and the leader's decisions to agents.

mod claims;
mod facts;
mod images;
mod kept_logs;
mod probe;
mod recovery;
mod routing;
mod service;
mod sessions;

pub(crate) use probe::probe_host;
pub(crate) use service::DispatcherService;
pub(crate) use sessions::Sessions;
