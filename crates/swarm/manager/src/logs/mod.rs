//! The log broker. The leader requests task logs from the nodes and merges their streams.

mod broker;
pub(crate) mod copies;
mod kept;
mod order;
mod progress;
mod reader;
mod resume;
pub(crate) mod returned;
mod service;

pub(crate) use broker::LogBroker;
pub(crate) use kept::KeptLogs;
pub(crate) use resume::LogSource;
pub(crate) use service::LogsService;

use futures_util::stream::BoxStream;
use model::logs::LogMessage;

/// The log lines of many tasks: existing lines in time order, then new lines as they arrive. An `Err` is a notice about
/// logs that could not be retrieved, and comes last.
pub type LogStream = BoxStream<'static, Result<LogMessage, String>>;

/// The part of a log stream that one leader serves.
type FromLeader = BoxStream<'static, Result<LogMessage, Missed>>;

/// Why lines are missing.
enum Missed {
    /// A notice for the client. It comes last.
    Notice(String),
    /// The leader lost leadership or is unreachable. The next leader continues the stream.
    BrokeOff(String),
}
