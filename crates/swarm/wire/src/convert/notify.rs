//! The receivers of notifications.

use super::rules::{OrDefault, Required};
use crate::pb::objects as pb;
use model::notify::{
    Delivery, Failure, Message, Notice, Receiver, ReceiverAccess, ReceiverChange, ReleaseNotice,
    Tracked,
};

messages! {
    Receiver = pb::Receiver { id, name, format, access: Required("the URL of a receiver"), after, releases, delivery: OrDefault }
    ReceiverAccess = pb::ReceiverAccess { url, key }
    Delivery = pb::Delivery { tracked, pending, rate_until, last_sent, failure, announced }
    Notice = pb::Notice { id, kind, severity, text, remedy, since }
    Tracked = pb::TrackedNotice { notice: Required("a tracked problem"), stage }
    Message = pb::Notification { id, at, begun, ended, open, releases }
    ReleaseNotice = pb::ReleaseNotice { stack, revision, outcome, source: OrDefault, text }
    Failure = pb::DeliveryFailure { since, reason, not_before }
}

wrappers! {
    ReceiverChange = pb::ReceiverChange { change: Required("a change of receivers (or it is unknown)") }
}

oneof! {
    ReceiverChange = pb::receiver_change::Change;
    messages { Record = Record(pb::RecordDelivery) { id, delivery: OrDefault } }
    values { Add.0 = Add, Remove.0 = Remove }
}
