//! Standbys of volumes: their state and changes, the orders and the reports.

use crate::convert::rules::{OrDefault, Required, Text};
use crate::pb::{objects, volume_moves as pb};
use model::volume::standby::{
    CopyReport, CopyStatus, Failover, Fault, InStep, Job, Member, Orders, Peer, Policy, Primary,
    Report, Serve, Served, Snapshot, Standby, StandbyChange, Standbys, Status, Volume,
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
const LIST: Required = Required("the standbys in step");

messages! {
    Standbys = objects::Standbys { volumes, policy: OrDefault, term, members, dropped, failover, in_step }
    Policy = objects::StandbyPolicy {
        copies, every, is_automatic, max_loss, max_pause, is_sync, each_write, needs_standby, failover_after, accepts_loss,
    }
    InStep = objects::InStep { term, version, server, standbys }
    Served = pb::ServedVolume { volume, request, wait_reason }
    Serve = pb::ServeOrder { volume, policy: Required("the policy of a server"), members, incomplete, list: LIST, has_gate }
    Member = objects::StandbyMember { id, node, host }
    Failover = objects::Failover { id, from, to: MEMBER, is_forced, since, age, error }
    Report = pb::StandbyReport { intact, leased, copies, faults, complete, unconfirmed, served }
    Fault = pb::PrimaryFault { term, error }
    CopyReport = pb::CopyReport { id, snapshot, reserved_for, since_grant, error, is_blocked, silence, is_failing }
    Snapshot = pb::StandbySnapshot { term, age, bytes = size }
    Orders = pb::StandbyOrders { primaries, standbys, release, revoke, delete, retire, superseded, comparable, serve }
    Primary = pb::PrimaryOrder { term, volumes, standbys, every, max_pause, needs_lease, is_granted, is_sync }
    Volume = pb::PrimaryVolume { name, mark }
    Peer = pb::Peer { copy, node, addr: Text("the address of a node") }
    Standby = pb::StandbyOrder {
        primary: Required("the primary of a standby"), term, volumes, every, is_sync, job: Required("the job of a standby"), images,
    }
    Status = pb::StandbyStatus { volumes, copies, shortage, obstacle, has_gate, wait_reason }
    CopyStatus = pb::CopyStatus { member: MEMBER, is_reachable, age, bytes = size, is_overdue, is_in_step, error }
}

wrappers! {
    StandbyChange = objects::StandbyChange { change: Required("a change of standbys") }
}

oneof! {
    StandbyChange = objects::standby_change::Change;
    messages {
        Set = Set(objects::SetStandbys) { volume, mark, standbys: Required("the standbys of a claim") }
        List = List(objects::ListStandbys) { volume, request: LIST }
        Begin = Begin(objects::BeginFailover) { id, standby, is_forced }
        TakeOver = Promote(objects::PromoteStandby) { id, age, may_lack_writes }
        Fail = Fail(objects::FailFailover) { id, error }
    }
}

oneof! {
    Job = pb::standby_order::Job;
    messages { Move = Pass(pb::PassOfMove) { id, pass } }
    values { Reserve.0 = Reserve }
    units { Follow = Follow(true) }
}
