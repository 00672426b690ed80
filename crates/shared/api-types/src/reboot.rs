//! Reboots of hosts, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;

go_json! {
    /// The hosts to reboot.
    pub struct RebootRequest {
        /// Names or IDs.
        nodes: Vec<String> = "Nodes" omitempty,
        /// Stands for all nodes, in place of their names.
        all: bool = "All" omitempty,
        /// Leaves out the hosts that do not ask for a reboot.
        if_needed: bool = "IfNeeded" omitempty,
        /// Whether services, addresses or the managers may be unavailable while a host is away.
        accept_pause: bool = "AcceptPause" omitempty,
        /// The nanoseconds that one step may wait; 15 minutes by default.
        timeout: Option<i64> = "Timeout" omitempty,
    }

    /// What reboots will do.
    pub struct RebootPlan {
        /// The run that has begun; absent in a dry run, and without hosts.
        id: String = "ID" omitempty,
        /// In the order of their turns.
        hosts: Vec<PlannedReboot> = "Hosts",
    }

    /// What the reboot of one host will do.
    pub struct PlannedReboot {
        node_id: String = "NodeID",
        host: String = "Host",
        /// What moves.
        actions: Vec<String> = "Actions",
        /// What is unavailable until the host is back, which needs `AcceptPause`.
        pauses: Vec<String> = "Pauses",
        /// What rules the reboot out.
        obstacles: Vec<String> = "Obstacles",
    }

    /// When the swarm reboots the hosts that ask for it.
    pub struct RebootWindow {
        /// When it opens. The zone is UTC, unless the expression begins with `CRON_TZ=ZONE`.
        cron: String = "Cron",
        /// The nanoseconds for which it stays open; two hours by default.
        length: Option<i64> = "Length" omitempty,
        /// Whether services, addresses or the managers may be unavailable while a host is away.
        accept_pause: bool = "AcceptPause" omitempty,
        /// The nanoseconds that one step may wait; 15 minutes by default.
        timeout: Option<i64> = "Timeout" omitempty,
    }

    /// The reboots of a swarm.
    pub struct RebootStatus {
        window: Option<RebootWindow> = "Window" omitempty,
        /// The current or last run.
        run: Option<RebootRun> = "Run" omitempty,
        /// Only with the query `hosts`.
        asking: Vec<AskingHost> = "Asking" omitempty,
    }

    /// A host that asks for a reboot.
    pub struct AskingHost {
        node_id: String = "NodeID",
        host: String = "Host",
        since: Timestamp = "Since",
        /// Why it would not obey the order to reboot.
        obstacle: String = "Obstacle" omitempty,
    }

    /// The reboots of some hosts, one at a time.
    pub struct RebootRun {
        id: String = "ID",
        /// Whether the window has begun it.
        scheduled: bool = "Scheduled",
        /// Whether it ends as soon as no host is rebooting.
        canceled: bool = "Canceled",
        began_at: Timestamp = "BeganAt",
        /// The hosts that are back in service.
        done: Vec<String> = "Done",
        /// The other hosts. The step is that of the first.
        queue: Vec<String> = "Queue",
        /// `checking`, `moving`, `draining`, `stopping`, `rebooting`, `resuming` or `rebalancing`; at the end `done`,
        /// `canceled` or `failed`.
        step: String = "Step",
        /// When the step began.
        since: Timestamp = "Since",
        /// What the step waits for, or why the run has failed.
        reason: String = "Reason" omitempty,
    }
}
