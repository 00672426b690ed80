//! The one reader of messages, for what arrives without a value: from Docker, from a manager's call that has only a status,
//! or from a record whose released format has only a text. The texts are those of the releases, so they never change with
//! today's wording.

mod programs;

pub use programs::*;

use super::{Code, Field, Reason};

const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";

/// The reason in the message of an update status that was stored without one.
pub fn update_reason(message: &str) -> Option<Reason> {
    if !message.starts_with("waits for ") {
        None
    } else if message.ends_with("an update awaits promotion") {
        Some(Reason::DependencyPromotion)
    } else {
        Some(Reason::Dependency)
    }
}

/// The reason in the error of a task, as far as commands act on it.
pub fn task_reason(error: &str) -> Option<Reason> {
    error
        .starts_with("no suitable node")
        .then_some(Reason::NoSuitableNode)
}

/// Whether the stored error of a move was reported by `host`.
pub fn move_failed_on(error: &str, host: &str) -> bool {
    error.starts_with(&format!("on {host}: "))
}

/// Whether the stored error of a move says that an operator canceled it.
pub fn move_was_canceled(error: &str) -> bool {
    error == "the move was canceled"
}

/// The stored reason of a floating address, without the flaw of its holder, which precedes it while there is one.
pub fn address_reason(stored: &str) -> &str {
    let flawed = stored.strip_prefix("NOT ACTIVE: ");
    let flawed = flawed.and_then(|rest| rest.split_once("; "));
    flawed.map_or(stored, |(_, reason)| reason)
}

/// Whether the stored error of a container's exit says that its host shut down.
pub fn stopped_with_host(error: &str) -> bool {
    error == "stopped because its host shuts down"
}

/// Whether the stored error of a container's exit says that the supervisor stopped it by itself.
pub fn stopped_by_supervisor(error: &str) -> bool {
    stopped_with_host(error)
        || error == "stopped on its host, whose daemon had not come back in time"
}

/// The code of an invalid argument, if it has one of its own.
fn invalid_code(message: &str) -> Option<Code> {
    let lacks_address = message.contains("could not choose an IP address to advertise")
        || message.contains("could not find the system's IP address");
    // Docker's error names the flag, so there is nothing to add to it.
    if lacks_address && !message.contains("specify one with --advertise-addr") {
        Some(Code::NoAdvertiseAddress)
    } else {
        message
            .ends_with("only updates to Labels are allowed")
            .then_some(Code::Immutable)
    }
}

/// The code of a manager's "unavailable" error.
pub fn unavailable_code(text: &str) -> Code {
    if text == NO_LEADER {
        Code::NoLeader
    } else if text == "this manager does not lead"
        || text.starts_with("this manager is not the leader")
    {
        Code::NotLeader
    } else if text.starts_with("The leader's answer was lost, and too many writes have followed") {
        Code::Forgotten
    } else {
        Code::Unavailable
    }
}

/// The code of a daemon's error with this HTTP status, as far as commands act on it.
pub fn code(status: u16, message: &str) -> Option<Code> {
    match status {
        404 if message == "page not found" => Some(Code::NoSuchRoute),
        404 if message.contains("image") => Some(Code::NoSuchImage),
        409 if message.contains("already exists") => Some(Code::AlreadyExists),
        _ if message.contains("= FailedPrecondition") => Some(Code::FailedPrecondition),
        _ => invalid_code(message),
    }
}

/// Each row has two fragments of an error, and the field that it is about. The first row that matches applies.
#[rustfmt::skip]
const FIELDS: &[(&str, &str, Field)] = &[
    ("ContainerSpec", "duplicate mount point", Field::Mounts),
    ("ContainerSpec", "is not a valid group", Field::Groups),
    ("ContainerSpec", "is not a valid repository", Field::Image),
    ("ContainerSpec: Retries in HealthConfig", "", Field::TaskHealthRetries),
    ("EndpointSpec", "dnsrr mode", Field::EndpointMode),
    ("EndpointSpec", "", Field::Ports),
    ("TaskTemplate.ContainerSpec.StopGracePeriod", "", Field::StopGracePeriod),
    ("TaskTemplate.LogDriver", "over TLS", Field::LogOptions),
    ("TaskTemplate.LogDriver", "", Field::LogDriver),
    ("CpuPeriod", "", Field::CpuPeriod),
    ("CpuShares", "", Field::CpuShares),
    ("MemorySwappiness", "", Field::MemorySwappiness),
    ("Retries in Healthcheck", "", Field::HealthRetries),
    ("DataPathPort", "", Field::DataPathPort),
];

/// The field that an error is about, if the daemon names none.
pub fn field(message: &str) -> Option<Field> {
    let mut rows = FIELDS.iter();
    let row = rows.find(|(one, other, _)| message.contains(one) && message.contains(other));
    row.map(|(_, _, field)| *field)
}

// The texts below are Docker's. Its own clients match them, so every version must keep them.

/// An error without the prefix that gRPC clients print, also where it quotes another.
pub fn without_rpc_prefix(message: &str) -> String {
    let mut parts = message.split("rpc error: code = ");
    let first = parts.next();
    let others = parts.map(|part| part.split_once(" desc = ").map_or(part, |it| it.1));
    first.into_iter().chain(others).collect()
}

/// Whether a task's container exists, but its command could not be executed.
pub fn is_start_failure(error: &str) -> bool {
    error.starts_with("starting container failed")
}

/// The exit code that a shell gives a command that fails to start with this error.
pub fn shell_exit_code(message: &str) -> Option<i32> {
    let says = |words: [&str; 2]| words.iter().any(|words| message.contains(words));
    if says(["executable file not found", "no such file or directory"]) {
        Some(127)
    } else {
        says(["permission denied", "is a directory"]).then_some(126)
    }
}

/// The error of a task without the prefix that agents add.
pub fn without_task_prefix(error: &str) -> &str {
    error.strip_prefix("task: ").unwrap_or(error)
}

/// The message of a task without the state with which agents begin that of a health check.
pub fn without_state<'a>(message: &'a str, state: &str) -> &'a str {
    let rest = message.strip_prefix(state);
    rest.and_then(|it| it.strip_prefix(": ")).unwrap_or(message)
}

/// Whether a word of a Dockerfile lacks its closing quote.
pub fn is_unclosed_quote(error: &str) -> bool {
    error.ends_with("-quote")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_statuses_are_read() {
        let waits = "waits for db to be healthy";
        assert_eq!(update_reason(waits), Some(Reason::Dependency));
        let stopped = format!("{waits}: it is stopped");
        assert_eq!(update_reason(&stopped), Some(Reason::Dependency));
        let behind = format!("{waits}: an update awaits promotion");
        assert_eq!(update_reason(&behind), Some(Reason::DependencyPromotion));
        assert_eq!(update_reason("update in progress"), None);
        let unplaced = "no suitable node (insufficient resources on 1 node)";
        assert_eq!(task_reason(unplaced), Some(Reason::NoSuitableNode));
        assert_eq!(task_reason("task: non-zero exit (1)"), None);
    }

    #[test]
    fn only_refusals_count_as_without_effect() {
        let forgotten = "The leader's answer was lost, and too many writes have followed to tell whether the request was applied. Look before you try again.";
        let sent = format!("{NO_LEADER} The request had reached a manager before");
        for (text, code) in [
            (NO_LEADER, Code::NoLeader),
            ("this manager does not lead", Code::NotLeader),
            (
                "this manager is not the leader (which is a at b)",
                Code::NotLeader,
            ),
            (forgotten, Code::Forgotten),
            (sent.as_str(), Code::Unavailable),
            ("the manager lost its leadership", Code::Unavailable),
        ] {
            assert_eq!(unavailable_code(text), code, "{text}");
        }
    }

    #[test]
    fn dockers_errors_are_read() {
        assert_eq!(code(404, "page not found"), Some(Code::NoSuchRoute));
        assert_eq!(code(404, "No such image: a:1"), Some(Code::NoSuchImage));
        assert_eq!(code(404, "network a not found"), None);
        let taken = "network with name a already exists";
        assert_eq!(code(409, taken), Some(Code::AlreadyExists));
        let refused = "rpc error: code = FailedPrecondition desc = it is in use";
        assert_eq!(code(400, refused), Some(Code::FailedPrecondition));
        assert_eq!(without_rpc_prefix(refused), "it is in use");
        let quoted = format!("cannot join: {refused}");
        assert_eq!(without_rpc_prefix(&quoted), "cannot join: it is in use");
        let dnsrr = "EndpointSpec: port published with ingress mode can't be used with dnsrr mode";
        assert_eq!(field(dnsrr), Some(Field::EndpointMode));
        let twice = "EndpointSpec: duplicate published ports provided";
        assert_eq!(field(twice), Some(Field::Ports));
        assert_eq!(field(taken), None);
        let changed = "rpc error: code = InvalidArgument desc = only updates to Labels are allowed";
        assert_eq!(code(400, changed), Some(Code::Immutable));
        let lost = "could not find the system's IP address";
        assert_eq!(code(400, lost), Some(Code::NoAdvertiseAddress));
        let hinted = format!("{lost} - specify one with --advertise-addr");
        assert_eq!(code(400, &hinted), None);
        assert_eq!(shell_exit_code("exec: permission denied"), Some(126));
        assert_eq!(shell_exit_code("executable file not found"), Some(127));
        assert_eq!(shell_exit_code(taken), None);
    }
}
