//! The table that confines the router to answering its clients and connecting to tasks.
//!
//! The rules do not use conntrack, so they treat open connections correctly even after conntrack was reset. Only the
//! first packet of a connection passes more than two comparisons of each rule.
//!
//! The kernel attributes a tunnel's packets to the socket whose data they carry. So the router appears to send UDP to
//! other nodes, and whatever a VPN of the host uses to reach a client. Protocols other than TCP are therefore dropped
//! only towards this host. The router's seccomp filter denies sockets for them.

use super::exchange::{exchange, open};
use super::expressions::{
    Verdict, decide, is_by_user, is_from_port, is_not_protocol, is_opening, is_out_by_group,
    is_out_by_loopback, is_protocol, reset,
};
use super::table::{Hook, Table};
use super::{NftError, ROUTER_TABLE, TCP, batch};
use crate::kernel::HOST_ENDPOINT_GROUP;
use model::route::{HTTP_PORT, HTTPS_PORT, ROUTER_UID};

/// The priority before conntrack and NAT, so that the rules see the destination that the router chose.
const PRIORITY: i32 = super::host::RAW;

/// Writes or removes the table in the calling thread's network namespace.
pub(crate) fn confine_router(is_wanted: bool) -> Result<(), NftError> {
    let message = match is_wanted {
        true => batch::replace(ROUTER_TABLE, &table()),
        false => batch::remove(ROUTER_TABLE),
    };
    exchange(&open()?, &message)
}

fn table() -> Table {
    let mut table = Table::default();
    table.base_chain("output", "filter", Hook::Output, PRIORITY);
    table.rule(
        "output",
        "new connections",
        [is_opening(), decide(&Verdict::Jump("connect"))],
    );
    table.rule(
        "output",
        "the router sends no datagrams to this host",
        [
            is_not_protocol(TCP),
            is_out_by_loopback(),
            is_by_user(ROUTER_UID),
            decide(&Verdict::Drop),
        ],
    );
    table.rule(
        "connect",
        "the ingress network",
        [
            is_out_by_group(HOST_ENDPOINT_GROUP),
            decide(&Verdict::Accept),
        ],
    );
    table.rule(
        "connect",
        "the router connects only to tasks",
        [is_protocol(TCP), is_by_user(ROUTER_UID), reset()],
    );
    // The listening sockets belong to root, who opened them, and a socket that stops listening can connect.
    for port in [HTTP_PORT, HTTPS_PORT] {
        table.rule(
            "connect",
            "the router's listening sockets do not connect",
            [is_protocol(TCP), is_from_port(port), reset()],
        );
    }
    table
}
