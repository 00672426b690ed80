//! The history of stacks, its changes, and the requests for them.

use super::rules::{OmitDefault, Required};
use crate::pb::{control, objects as pb};
use model::handover::{Handover, LentRoute};
use model::stack::{
    DeployedService, Origin, RestoredVolume, Stack, StackAction, StackChange, StackDeploy,
    StackFailure, StackMember, StackMount, StackOptions, StackRestore, StackRevision,
    StackSettings, StackSource, StackStep, StackVariable, StackVolume, StackWrite, VariableEdit,
};

const SPEC: Required = Required("the spec of a service");

messages! {
    Stack = pb::Stack { name, meta: Required("the metadata of a stack"), revisions, restore, settings, variables }
    StackVariable = pb::StackVariable { name, value }
    VariableEdit = pb::VariableEdit { set, remove }
    StackSettings = pb::StackSettings { options: OmitDefault, volumes }
    StackVolume = pb::StackVolume { name, origin: Required("the origin of a volume (or it is unknown)"), mounts }
    StackMount = pb::StackMount { service, target, subpath, is_writable }
    StackOptions = pb::StackOptions { protect, spread, backup_every, absolute_volumes, traefik_routes, upload, omit, https, accepted }
    StackRestore = pb::StackRestore { number, step, user, at, phase, since, obstacle, is_cancelled, volumes, stopped, began_mixed, warnings, earlier }
    RestoredVolume = pb::RestoredVolume { name, source, from, to, copy, bytes, total, is_copied, replaces, is_switched, source_until, replaced_at, is_forced, is_chosen, retired, standby }
    StackRevision = pb::StackRevision {
        number, index, created_at, user, cause, restores, timeout, may_return, outcome, since, failure, services, source: OmitDefault,
    }
    StackSource = pb::StackSource { commit, is_dirty, message, record, orphans }
    StackMember = pb::StackMember { spec: SPEC, revision, is_written }
    Handover = pb::Handover { is_leaving, ceded, lent, awaited }
    LentRoute = pb::LentRoute { route: Required("a lent route"), is_serving }
    StackFailure = pb::StackFailure { service, task, message, obstacle }
    StackChange = pb::StackChange { name, after, step: Required("a change of a stack (or it is unknown)") }
    StackWrite = control::StackWrite { name, after, action: Required("a write of a stack (or it is unknown)") }
    StackDeploy = control::StackDeploy { remove, services, timeout, may_return, source: OmitDefault }
    DeployedService = control::DeployedService { version, spec: SPEC }
}

oneof! {
    Origin = pb::stack_volume::Origin;
    messages { Anonymous = Anonymous(pb::AnonymousOrigin) { service, target } }
    values { Directory.0 = Directory }
    units { Named = Named(true) }
}

oneof! {
    StackStep = pb::stack_change::Step;
    messages {
        Record = Record(pb::RecordStack) { cause, restores, timeout, may_return, source: OmitDefault }
        Judge = Judge(pb::JudgeStack) { outcome, failure }
        Hand = Hand(pb::HandOver) { service, from: OmitDefault, to: OmitDefault }
    }
    values { SkipRun.0 = SkipRun, Amend.0 = Amend, Restore.0 = Restore, Variables.0 = Variables }
    units { Forget = Forget(true) }
}

oneof! {
    StackAction = control::stack_write::Action;
    values { Deploy.0 = Deploy, Rollback.0 = Rollback, RollbackCode.0 = RollbackCode, Restore.0 = Restore, Variables.0 = Variables }
    units { Promote = Promote(true), Forget = Forget(true) }
}
