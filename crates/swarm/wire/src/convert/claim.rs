//! Volume claims, and the copies that nodes have.

use super::rules::Required;
use crate::pb::objects as pb;
use model::Claim;
use model::volume::copies::{Copies, Usage, VolumeCopy};
use model::volume::named::{NamedVolume, NamedVolumes};

messages! {
    Claim = pb::Claim {
        volume, meta: Required("the metadata of a claim"), node, host, service, mark = task, follows, state, moved, retired,
        discarded, unrelated, origin, backups, standbys,
    }
    Copies = pb::VolumeCopies { is_reported, list, named }
    NamedVolumes = pb::NamedVolumes { list }
    NamedVolume = pb::NamedVolume { name, stack, is_empty, stamp }
    VolumeCopy = pb::VolumeCopy { name, volume, mark, follows, usage, is_settled }
    Usage = pb::CopyUsage { bytes = size, written_at }
}
