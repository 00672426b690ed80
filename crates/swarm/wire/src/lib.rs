//! Generated protobuf and gRPC, conversions to and from the model, log encoding.
//!
//! `pb` has the generated message types. `From` converts from the model, and `TryFrom` converts back. It rejects values
//! that this version does not understand: an unknown task state must not turn into a known one. Equal values have equal
//! bytes, because maps are ordered.
#![forbid(unsafe_code)]

// First, because the other modules use its macros.
#[macro_use]
mod convert;

pub mod control;
pub mod dispatcher;
pub mod doctor;
mod error;
pub mod facts;
pub mod log;
pub mod logs;
mod moves;
mod redacted;
pub mod routing;
pub mod standbys;
mod template;
pub mod volume_backups;
pub mod volume_orders;

pub use error::DecodeError;

/// Consensus traffic between managers (`raft.proto`).
#[allow(missing_docs, clippy::all)]
pub mod raft {
    tonic::include_proto!("starling.raft");
}

/// The types generated from `proto/`. The modules are siblings because the packages refer to one another.
#[allow(missing_docs, clippy::all)]
pub mod pb {
    /// Certificates (`ca.proto`).
    pub mod ca {
        tonic::include_proto!("starling.ca");
    }
    /// The control interface (`control.proto`).
    pub mod control {
        tonic::include_proto!("starling.control");
    }
    /// Sessions of agents (`dispatcher.proto`).
    pub mod dispatcher {
        tonic::include_proto!("starling.dispatcher");
    }
    /// Standalone containers on networks (`guests.proto`). The name is kept for older nodes.
    pub mod guests {
        tonic::include_proto!("starling.guests");
    }
    /// Which node holds which image (`image_directory.proto`).
    pub mod image_directory {
        tonic::include_proto!("starling.image_directory");
    }
    /// Log entries and snapshots (`log.proto`).
    pub mod log {
        tonic::include_proto!("starling.log");
    }
    /// Logs of tasks (`logs.proto`).
    pub mod logs {
        tonic::include_proto!("starling.logs");
    }
    /// Members of the Raft group (`membership.proto`).
    pub mod membership {
        tonic::include_proto!("starling.membership");
    }
    /// The objects of the replicated state (`objects.proto`, `cluster.proto`).
    pub mod objects {
        tonic::include_proto!("starling.objects");
    }
    /// Bulk transfers between nodes (`peers.proto`).
    pub mod peers {
        tonic::include_proto!("starling.peers");
    }
    /// Routes and floating addresses outside the log (`routing.proto`).
    pub mod routing {
        tonic::include_proto!("starling.routing");
    }
    /// Tunnels to a node's API (`tunnel.proto`).
    pub mod tunnel {
        tonic::include_proto!("starling.tunnel");
    }
    /// Orders and reports for backups of volumes (`volume_backups.proto`).
    pub mod volume_backups {
        tonic::include_proto!("starling.volume_backups");
    }
    /// Orders and reports for moves of volumes (`volume_moves.proto`).
    pub mod volume_moves {
        tonic::include_proto!("starling.volume_moves");
    }
    /// A node's report about its volumes, and its orders (`volume_orders.proto`).
    pub mod volume_orders {
        tonic::include_proto!("starling.volume_orders");
    }
}
