//! Writes the access log on a thread of its own, so that a slow disk delays no request.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::Duration;

/// The lines that may wait for the writer. Further ones are dropped.
pub(crate) const QUEUE_LINES: usize = 4096;
/// How long the end of a drain waits for the last lines.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

enum Message {
    Line(String),
    Flush(SyncSender<()>),
}

pub(crate) struct AccessLog(SyncSender<Message>);

impl AccessLog {
    pub(crate) fn start(output: Box<dyn Write + Send>) -> io::Result<AccessLog> {
        let (sender, messages) = mpsc::sync_channel(QUEUE_LINES);
        let thread = std::thread::Builder::new().name("access-log".into());
        thread.spawn(move || write_all(&messages, output))?;
        Ok(AccessLog(sender))
    }

    pub(crate) fn write(&self, entry: &serde_json::Value) {
        let _ = self.0.try_send(Message::Line(format!("{entry}\n")));
    }

    pub(crate) fn flush(&self) {
        let (done, wait) = mpsc::sync_channel(1);
        if self.0.try_send(Message::Flush(done)).is_ok() {
            let _ = wait.recv_timeout(FLUSH_LIMIT);
        }
    }
}

fn write_all(messages: &Receiver<Message>, mut output: Box<dyn Write + Send>) {
    let mut was_failing = false;
    for message in messages {
        match message {
            Message::Line(line) => {
                let written = output
                    .write_all(line.as_bytes())
                    .and_then(|()| output.flush());
                if let (Err(error), false) = (&written, was_failing) {
                    tracing::warn!(%error, "cannot write the access log");
                }
                was_failing = written.is_err();
            }
            Message::Flush(done) => drop(done),
        }
    }
}
