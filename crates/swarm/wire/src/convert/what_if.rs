//! What the loss of a host would do.

use crate::pb::control as pb;
use model::what_if::{Effect, HostLoss, WhatIf};

messages! {
    WhatIf = pb::WhatIf { hosts, unexamined, notes }
    HostLoss = pb::HostLoss { node, host, effects, omitted }
    Effect = pb::Effect { kind, name, stack, bound, needs_person, reason, remedy }
}
