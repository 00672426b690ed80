//! `Debug` for generated messages that contain secrets. It prints only the fields that identify the object.

use crate::pb::{ca, log, objects, routing, tunnel, volume_backups};
use crate::raft::{Entry, SnapshotRequest, entry, snapshot_request};
use std::fmt::{Debug, Formatter, Result};

impl Debug for ca::IssueRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("IssueRequest")
            .field("availability", &self.availability)
            .field("forwarded", &self.forwarded)
            .field("check_only", &self.check_only)
            .finish_non_exhaustive()
    }
}

impl Debug for Entry {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("Entry")
            .field("log_id", &self.log_id)
            .field("payload", &self.payload)
            .finish()
    }
}

impl Debug for entry::Payload {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            entry::Payload::Data(data) => write!(f, "Data({} bytes)", data.len()),
            entry::Payload::Membership(members) => {
                f.debug_tuple("Membership").field(members).finish()
            }
        }
    }
}

impl Debug for SnapshotRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("SnapshotRequest")
            .field("part", &self.part)
            .finish()
    }
}

impl Debug for snapshot_request::Part {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            snapshot_request::Part::Header(header) => {
                f.debug_tuple("Header").field(header).finish()
            }
            snapshot_request::Part::Chunk(chunk) => write!(f, "Chunk({} bytes)", chunk.len()),
        }
    }
}

impl Debug for routing::ProviderRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "ProviderRequest({})", self.provider)
    }
}

impl Debug for routing::ProviderAnswer {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "ProviderAnswer({})", self.status)
    }
}

impl Debug for tunnel::Chunk {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "Chunk({} bytes)", self.data.len())
    }
}

impl Debug for objects::Cluster {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("Cluster")
            .field("id", &self.id)
            .field("meta", &self.meta)
            .field("spec", &self.spec)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::LabelledToken {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("LabelledToken")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::StackVariable {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("StackVariable")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::SecretOrConfigSpec {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("SecretOrConfigSpec")
            .field("name", &self.name)
            .field("labels", &self.labels)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::UnlockKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("UnlockKey(…)")
    }
}

impl Debug for objects::PrivateKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("PrivateKey(…)")
    }
}

impl Debug for objects::AccountBinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("AccountBinding(…)")
    }
}

impl Debug for objects::ProviderToken {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("ProviderToken(…)")
    }
}

impl Debug for objects::ReceiverAccess {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("ReceiverAccess(…)")
    }
}

impl Debug for objects::S3Access {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("S3Access").finish_non_exhaustive()
    }
}

impl Debug for objects::BackupSchedule {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("BackupSchedule")
            .field("every", &self.every)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::BackupSetup {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("BackupSetup")
            .field("every", &self.every)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::BackupTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("BackupTarget")
            .field("location", &self.location)
            .finish_non_exhaustive()
    }
}

impl Debug for volume_backups::Access {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("Access")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Debug for objects::RegistryAuth {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str("RegistryAuth(…)")
    }
}

impl Debug for log::JoinSecrets {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("JoinSecrets").finish_non_exhaustive()
    }
}

impl Debug for objects::RootCa {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("RootCa").finish_non_exhaustive()
    }
}

impl Debug for log::UpdateCluster {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("UpdateCluster")
            .field("if_version", &self.if_version)
            .field("spec", &self.spec)
            .finish_non_exhaustive()
    }
}
