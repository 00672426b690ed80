//! Reboots of hosts.

use super::rules::{OrDefault, Required};
use crate::pb::{control, dispatcher, objects as pb};
use model::reboot::{
    Forecast, Host, HostStatus, Options, Order, RebootWrite, Reboots, Request, Run, Selection,
    Undrained, Window,
};

messages! {
    Reboots = pb::Reboots { revision, window, run }
    Window = pb::RebootWindow { cron, length: OrDefault, options: OrDefault, set_at }
    Options = pb::RebootOptions { accepts_pause, timeout: OrDefault }
    Run = pb::RebootRun {
        id, options: OrDefault, is_scheduled, is_canceled, began_at, done, queue, step, since, reason, moving, before,
        services, boot_id, asking,
    }
    Host = pb::RebootHost { node, name }
    Request = control::RebootRequest { host: Required("the host that asks for a reboot"), since, obstacle }
    Undrained = pb::Undrained { availability, drain }
    Selection = control::RebootSelection { nodes, if_needed }
    Forecast = control::RebootForecast { host: Required("the host of a reboot"), actions, pauses, obstacles }
    Order = dispatcher::RebootOrder { run, boot_id }
    HostStatus = dispatcher::RebootStatus { boot_id, is_allowed, is_needed, unlocks_itself, has_address, obeyed, error, needed_since }
}

wrappers! {
    RebootWrite = control::RebootWrite { write: Required("a change of reboots (or it is unknown)") }
}

oneof! {
    RebootWrite = control::reboot_write::Write;
    messages { Begin = Begin(control::BeginReboots) { nodes, options: OrDefault } }
    values { SetWindow.0 = SetWindow }
    units { Cancel = Cancel(true), RemoveWindow = RemoveWindow(true) }
}
