//! Standbys of volumes: their state and changes, the orders and the reports.

use crate::convert::rules::{OrDefault, Required, Text};
use crate::pb::{objects, volume_moves as pb};
use model::volume::standby::{
    CopyReport, CopyStatus, Failover, Fault, Job, Member, Orders, Peer, Policy, Primary, Report,
    Snapshot, Standby, StandbyChange, Standbys, Status, Volume,
};

use prost::Message;

/// Orders as a node stores them.
pub fn encode_orders(orders: &Orders) -> Vec<u8> {
    pb::StandbyOrders::from(orders).encode_to_vec()
}

/// Reads the result of [`encode_orders`].
pub fn decode_orders(bytes: &[u8]) -> Option<Orders> {
    pb::StandbyOrders::decode(bytes).ok()?.try_into().ok()
}

const MEMBER: Required = Required("a standby");

messages! {
    Standbys = objects::Standbys { volumes, policy: OrDefault, term, members, dropped, failover }
    Policy = objects::StandbyPolicy { copies, every, is_automatic, max_loss, max_pause }
    Member = objects::StandbyMember { id, node, host }
    Failover = objects::Failover { id, from, to: MEMBER, is_forced, since, age, error }
    Report = pb::StandbyReport { intact, leased, copies, faults, complete, unconfirmed }
    Fault = pb::PrimaryFault { term, error }
    CopyReport = pb::CopyReport { id, snapshot, reserved_for, since_grant, error, is_blocked }
    Snapshot = pb::StandbySnapshot { term, age, bytes = size }
    Orders = pb::StandbyOrders { primaries, standbys, release, revoke, delete, retire, superseded }
    Primary = pb::PrimaryOrder { term, volumes, standbys, every, max_pause, needs_lease, is_granted }
    Volume = pb::PrimaryVolume { name, mark }
    Peer = pb::Peer { copy, node, addr: Text("the address of a node") }
    Standby = pb::StandbyOrder {
        primary: Required("the primary of a standby"), term, volumes, every, job: Required("the job of a standby"), images,
    }
    Status = pb::StandbyStatus { volumes, copies, shortage, obstacle }
    CopyStatus = pb::CopyStatus { member: MEMBER, is_reachable, age, bytes = size, is_overdue, error }
}

wrappers! {
    StandbyChange = objects::StandbyChange { change: Required("a change of standbys") }
}

oneof! {
    StandbyChange = objects::standby_change::Change;
    messages {
        Set = Set(objects::SetStandbys) { volume, mark, standbys: Required("the standbys of a claim") }
        Begin = Begin(objects::BeginFailover) { id, standby, is_forced }
        Promote = Promote(objects::PromoteStandby) { id, age }
        Fail = Fail(objects::FailFailover) { id, error }
    }
}

oneof! {
    Job = pb::standby_order::Job;
    messages { Move = Pass(pb::PassOfMove) { id, pass } }
    values { Reserve.0 = Reserve }
    units { Follow = Follow(true) }
}
