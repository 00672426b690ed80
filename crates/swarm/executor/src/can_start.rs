//! Answers whether a task could start on this host, without changing anything; see [`model::start`].

mod paths;
mod ports;
mod registry;

use crate::NodeContext;
use engine::Engine;
use futures_util::future::{BoxFuture, join_all};
use model::start::{Answer, Question};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};

/// How long file systems and registries have to reply. The leader waits a second longer.
const PATIENCE: Duration = Duration::from_secs(2);
/// The threads that look at paths. A share that does not answer keeps its thread, so there must be a limit.
const MAX_THREADS: usize = 8;

/// The state between questions.
#[derive(Debug)]
pub struct StartChecks {
    threads: Arc<Semaphore>,
    replies: registry::Replies,
}

impl Default for StartChecks {
    fn default() -> StartChecks {
        StartChecks {
            threads: Arc::new(Semaphore::new(MAX_THREADS)),
            replies: registry::Replies::default(),
        }
    }
}

impl StartChecks {
    /// Returns one answer for each question.
    pub fn answer<'a>(
        &'a self,
        engine: &'a Engine,
        node: NodeContext,
        questions: Vec<Question>,
    ) -> BoxFuture<'a, Vec<Answer>> {
        Box::pin(async move {
            let (deadline, questions) = (Instant::now() + PATIENCE, Arc::new(questions));
            let images = join_all(
                questions
                    .iter()
                    .map(|it| self.replies.of_image(engine, it, deadline)),
            );
            let (images, mut found) = tokio::join!(
                images,
                self.examine(engine, node, Arc::clone(&questions), deadline)
            );
            let unexamined = Answer {
                doubt: "one of its file systems does not answer".into(),
                ..Answer::default()
            };
            found.resize(questions.len(), unexamined);
            let both = found.into_iter().zip(images);
            Vec::from_iter(
                both.map(|(answer, (has_image, (registry, registry_error)))| Answer {
                    has_image,
                    registry,
                    registry_error,
                    ..answer
                }),
            )
        })
    }

    /// The answers about paths and ports, as far as they come in time.
    async fn examine(
        &self,
        engine: &Engine,
        node: NodeContext,
        questions: Arc<Vec<Question>>,
        deadline: Instant,
    ) -> Vec<Answer> {
        let Ok(Ok(turn)) = timeout_at(deadline, Arc::clone(&self.threads).acquire_owned()).await
        else {
            return Vec::new();
        };
        let (engine, (sender, mut receiver)) = (engine.clone(), mpsc::unbounded_channel());
        isolation::plain::spawn_blocking(move || {
            let _turn = turn;
            let in_use = std::cell::LazyCell::new(|| ports::InUse::read(&engine));
            for question in questions.iter() {
                let mut answer = Answer::default();
                let mut checked = paths::check(&engine, &node, question, &mut answer);
                if checked.is_ok() && !question.ports.is_empty() {
                    checked = in_use.check(&question.ports, &mut answer);
                }
                answer.obstacle = checked.err().unwrap_or_default();
                if sender.send(answer).is_err() {
                    return;
                }
            }
        });
        let mut found = Vec::new();
        while let Ok(Some(answer)) = timeout_at(deadline, receiver.recv()).await {
            found.push(answer);
        }
        found
    }
}
