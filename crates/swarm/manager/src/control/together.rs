//! Forwards the writes that arrive together in one call. A call costs both managers more than the write in it.

use super::ATTEMPT_TIMEOUT;
use super::forward::{self, Failed, classify_status};
use model::control::WriteRequest;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;
use tonic::Status;
use tonic::transport::Channel;
use wire::pb::control as pb;

/// The bytes of writes in one call. A larger write travels alone.
const CALL_BYTES: usize = 1 << 20;

type Reply = oneshot::Sender<Result<pb::WriteReply, Status>>;
type Queued = (pb::WriteRequest, Reply);

/// The writes that wait for the next call to the leader.
#[derive(Default)]
pub(crate) struct Outbox(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    /// The leader that was named last. Any leader may get a write: it is applied only once.
    leader: Option<Channel>,
    writes: Vec<Queued>,
}

impl Outbox {
    /// One attempt at a write, on a leader that reads the newest format.
    pub(super) async fn send(
        &self,
        leader: Channel,
        write: &WriteRequest,
    ) -> Result<pb::WriteReply, Failed> {
        let (reply, answer) = oneshot::channel();
        let is_first = {
            let write = pb::WriteRequest::from(write);
            let mut waiting = isolation::lock(&self.0);
            waiting.writes.push((write, reply));
            waiting.leader.replace(leader).is_none()
        };
        if is_first {
            isolation::plain::spawn(send_waiting(Arc::clone(&self.0)));
        }
        match answer.await {
            Ok(answer) => answer.map_err(|status| classify_status(&status)),
            Err(_) => Err(Failed::Unknown("no answer".into())),
        }
    }
}

async fn send_waiting(waiting: Arc<Mutex<Waiting>>) {
    // The requests that can run now join this call. No write waits for a timer or for another write's answer.
    tokio::task::yield_now().await;
    let waiting = std::mem::take(&mut *isolation::lock(&waiting));
    let Some(leader) = waiting.leader else { return };
    for writes in calls(waiting.writes) {
        let call = call(leader.clone(), writes);
        isolation::plain::spawn(tokio::time::timeout(ATTEMPT_TIMEOUT, call));
    }
}

/// Divides writes into calls, and omits those whose attempt was canceled.
fn calls(writes: Vec<Queued>) -> Vec<Vec<Queued>> {
    let (mut calls, mut bytes): (Vec<Vec<Queued>>, usize) = (Vec::new(), 0);
    for write in writes.into_iter().filter(|(_, reply)| !reply.is_closed()) {
        let size = wire::control::encoded_len(&write.0);
        bytes += size;
        match calls.last_mut() {
            Some(call) if bytes <= CALL_BYTES => call.push(write),
            _ => {
                calls.push(vec![write]);
                bytes = size;
            }
        }
    }
    calls
}

async fn call(leader: Channel, writes: Vec<Queued>) {
    let writes = writes.into_iter().map(|(write, to)| (write, Some(to)));
    let (writes, mut replies): (Vec<_>, Vec<Option<Reply>>) = writes.unzip();
    let mut client = forward::control(leader);
    let mut answers = match client.write_all(pb::WriteAllRequest { writes }).await {
        Ok(answers) => answers.into_inner(),
        Err(status) => {
            for reply in replies.into_iter().flatten() {
                // The attempt may have been canceled.
                let _ = reply.send(Err(status.clone()));
            }
            return;
        }
    };
    // If the stream breaks, the dropped senders report an unknown outcome.
    while let Ok(Some(answer)) = answers.message().await {
        let reply = replies.get_mut(answer.position as usize);
        if let Some((to, reply)) = reply.and_then(Option::take).zip(answer.reply) {
            let _ = to.send(Ok(reply));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_share_calls_up_to_the_size_limit_unless_canceled() {
        let (mut writes, mut answers) = (Vec::new(), Vec::new());
        for letters in [1, 2, 3, CALL_BYTES, 4, 5] {
            let (reply, answer) = oneshot::channel();
            let write = pb::WriteRequest {
                write: Some(pb::write_request::Write::RemoveService("x".repeat(letters))),
                ..pb::WriteRequest::default()
            };
            writes.push((write, reply));
            answers.push(answer);
        }
        drop(answers.remove(1));
        let sizes = Vec::from_iter(calls(writes).iter().map(Vec::len));
        assert_eq!(sizes, [2, 1, 2]);
    }
}
