//! Lets the answer for a local name depend on which process of the container asks.

use super::answer::{Answer, Transport, answer};
use super::message::Question;
use super::{Names, Zone};
use futures_util::future::BoxFuture;
use model::TaskId;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

/// A task's query for a name on its networks.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// The task.
    pub task: &'a TaskId,
    /// In lower case, without a trailing dot.
    pub name: &'a str,
    /// The port of the socket that has sent it.
    pub source_port: u16,
    /// Whether that is a TCP socket.
    pub is_tcp: bool,
}

/// Decides which queries get another answer than that of the zone.
pub trait Exceptions: Send + Sync {
    /// The addresses for this query, or `None` for those of the zone. The container's other queries wait meanwhile.
    fn addresses<'a>(&'a self, query: Query<'a>) -> BoxFuture<'a, Option<Vec<IpAddr>>>;
}

/// The exceptions of one task. They may be set after its resolver has started.
#[derive(Clone)]
pub(crate) struct Exception {
    pub(crate) task: TaskId,
    pub(crate) all: Arc<OnceLock<Box<dyn Exceptions>>>,
}

impl std::fmt::Debug for Exception {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the exceptions of task {}", self.task)
    }
}

impl Exception {
    /// The answer to a query that the zone could answer, if it is an exception.
    pub(super) async fn answer(
        &self,
        message: &[u8],
        transport: Transport,
        client: SocketAddr,
    ) -> Option<Answer> {
        let name = Question::read(message).ok()?.name?;
        let query = Query {
            task: &self.task,
            name: &name,
            source_port: client.port(),
            is_tcp: transport == Transport::Tcp,
        };
        let addresses = self.all.get()?.addresses(query).await?;
        let mut names = Names::default();
        names
            .addresses
            .insert(name, addresses.into_iter().collect());
        Some(answer(message, &Zone(vec![Arc::new(names)]), transport, 0))
    }
}
