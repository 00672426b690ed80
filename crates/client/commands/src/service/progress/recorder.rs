//! Keeps the last lines of new services. A failed atomic deploy removes them before the client learns of it.

use super::super::logs::task_and_text;
use super::last_lines::{LINES, quoted};
use api_types::service::Service;
use client::{BoxedFuture, Client, FrameDecoder};
use console::session::object;
use http::Method;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

/// The lines that are kept of a service, whose other tasks go on writing after one has failed.
const MAX_LINES: usize = 1000;

/// The recent output of services, by name.
#[derive(Default)]
pub struct Recorder(RefCell<BTreeMap<String, VecDeque<Line>>>);

struct Line {
    task: String,
    quoted: String,
}

impl Recorder {
    /// Records a service's output until its log ends.
    pub fn follow<'a>(&'a self, client: &'a Client, name: &'a str) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            let path = object("/services", name, "")?;
            let service: Service = client.get(&path, &[]).await?;
            let tty = service
                .spec
                .task_template
                .container_spec
                .is_some_and(|it| it.tty);
            let query = ["stdout", "stderr", "follow", "details"].map(|it| (it, "1"));
            let mut stream = client
                .stream(Method::GET, &(path + "/logs"), &query)
                .await?;
            let mut decoder = FrameDecoder::default();
            while let Some(chunk) = stream.next().await? {
                if tty {
                    chunk
                        .split(|it| *it == b'\n')
                        .for_each(|it| self.add(name, it));
                } else {
                    decoder
                        .push(&chunk)?
                        .iter()
                        .for_each(|it| self.add(name, &it.bytes));
                }
            }
            Ok(())
        })
    }

    fn add(&self, service: &str, line: &[u8]) {
        let Some((task, text)) = task_and_text(line) else {
            return;
        };
        let mut all = self.0.borrow_mut();
        let lines = all.entry(service.to_owned()).or_default();
        lines.truncate(MAX_LINES - 1);
        lines.push_front(Line {
            task,
            quoted: quoted(text),
        });
    }

    /// Text to append to a message: the last lines of this task, or else of the one that wrote last.
    pub fn last_lines(&self, service: &str, task: &str) -> Option<String> {
        let all = self.0.borrow();
        let lines = all.get(service)?;
        let task = &lines
            .iter()
            .find(|it| it.task == task)
            .or(lines.front())?
            .task;
        let last = Vec::from_iter(lines.iter().filter(|it| it.task == *task).take(LINES));
        let text = String::from_iter(last.iter().rev().map(|it| it.quoted.as_str()));
        let task = console::table::short_id(task);
        Some(format!(
            "\nThe last lines of task {task} of {service}:{text}"
        ))
    }
}
