//! Converts build events into the messages from which BuildKit's clients render progress.

use crate::feed::Timed;
use crate::report;
use crate::signed;
use builder::{Event, VertexId};
use buildkit::Message;
use buildkit::proto::{StatusResponse, Timestamp, Vertex, VertexLog, VertexStatus};
use images::ProgressMessage;
use std::collections::BTreeMap;

/// The vertexes and statuses in progress. They are kept because each message repeats all of their fields.
#[derive(Default)]
pub struct Trace {
    vertexes: BTreeMap<VertexId, Vertex>,
    parts: BTreeMap<VertexId, BTreeMap<String, VertexStatus>>,
}

fn digest(vertex: VertexId) -> String {
    format!("sha256:{vertex:064x}")
}

impl Trace {
    /// Converts events into an encoded `StatusResponse`.
    pub fn encode(&mut self, events: Vec<Timed>) -> Vec<u8> {
        self.status(events).encode_to_vec()
    }

    pub(crate) fn status(&mut self, events: Vec<Timed>) -> StatusResponse {
        let mut out = StatusResponse::default();
        for (time, event) in events {
            self.add(Some(time.into()), event, &mut out);
        }
        out
    }

    fn add(&mut self, now: Option<Timestamp>, event: Event, out: &mut StatusResponse) {
        match event {
            Event::Started { vertex, name } => {
                let begun = Vertex {
                    digest: digest(vertex),
                    name,
                    started: now,
                    ..Vertex::default()
                };
                out.vertexes.push(begun.clone());
                self.vertexes.insert(vertex, begun);
            }
            Event::Finished {
                vertex,
                cached,
                error,
            } => {
                let open = self.parts.remove(&vertex).unwrap_or_default().into_values();
                out.statuses.extend(open.map(|part| VertexStatus {
                    timestamp: now,
                    completed: now,
                    ..part
                }));
                let ended = |begun| Vertex {
                    cached,
                    completed: now,
                    error: error.unwrap_or_default(),
                    ..begun
                };
                out.vertexes
                    .extend(self.vertexes.remove(&vertex).map(ended));
            }
            Event::Status {
                vertex,
                id,
                current,
                total,
                done,
            } => {
                out.statuses
                    .push(self.part(now, vertex, id, (current, total), done));
            }
            // The layers that a pull or a push is transferring.
            Event::Transfer {
                vertex,
                message:
                    ProgressMessage {
                        status,
                        id: Some(layer),
                        current: Some(current),
                        total,
                    },
            } => {
                let id = format!("{} {layer}", status.to_lowercase());
                out.statuses.push(self.part(
                    now,
                    vertex,
                    id,
                    (current, total),
                    total == Some(current),
                ));
            }
            Event::Log {
                vertex,
                stderr,
                data,
            } => out.logs.push(VertexLog {
                vertex: digest(vertex),
                timestamp: now,
                stream: if stderr { 2 } else { 1 },
                msg: data,
            }),
            Event::Warning { vertex, warning } => {
                out.warnings.push(report::warning(digest(vertex), &warning))
            }
            Event::Transfer { .. } | Event::Instruction { .. } | Event::Reached { .. } => {}
        }
    }

    fn part(
        &mut self,
        now: Option<Timestamp>,
        vertex: VertexId,
        id: String,
        (current, total): (u64, Option<u64>),
        is_done: bool,
    ) -> VertexStatus {
        let parts = self.parts.entry(vertex).or_default();
        let part = VertexStatus {
            started: parts.remove(&id).map_or(now, |before| before.started),
            id,
            vertex: digest(vertex),
            name: String::new(),
            current: signed(current),
            total: total.map_or(0, signed),
            timestamp: now,
            completed: now.filter(|_| is_done),
        };
        if !is_done {
            parts.insert(part.id.clone(), part.clone());
        }
        part
    }
}
