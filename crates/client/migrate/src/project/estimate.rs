//! Estimates the pause of a project, by reading its data and by an import that is never completed.

use super::verdict::Verdict;
use super::{Run, Step, duration, size};
use crate::copy::stream::collect;
use api_types::swarm::Node;
use bytes::Bytes;
use client::{Error, Result, escape};
use futures_util::stream;
use std::io;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio_util::io::StreamReader;

/// The longest trial of an upload: enough to fill the buffers on a slow line many times.
const MAX_TRIAL: Duration = Duration::from_secs(5);
/// The most bytes of that trial, which the node stores for a moment.
const MAX_TRIAL_BYTES: u64 = 128 << 20;
/// The bytes that are sent at a time.
const CHUNK_BYTES: usize = 256 << 10;

/// One reading of a volume.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) bytes: u64,
    pub(super) took: Duration,
    pub(super) is_complete: bool,
}

/// A copy is as slow as the slower of its two connections, and is then read back.
pub(super) fn pause(readings: &[Reading], uploaded_per_second: f64) -> Duration {
    let of = |it: &Reading| {
        let upload = Duration::from_secs_f64(it.bytes as f64 / uploaded_per_second.max(1.0));
        it.took.max(upload) + it.took
    };
    readings.iter().map(of).sum()
}

impl Run<'_> {
    /// Lists the volumes, and returns the last lines of a check.
    pub(super) async fn estimate(&mut self, steps: &[Step<'_>]) -> Result<String> {
        let mut readings = Vec::new();
        for (data, node, verdict) in steps {
            let object = format!("volume {} on {}", data.name, node.description.hostname);
            if let Verdict::Unchanged(_) = verdict {
                self.session.console.line(format!("{object}: unchanged"))?;
                continue;
            }
            let reading = self.seen[&data.name].reading;
            let more = if reading.is_complete {
                ""
            } else {
                "more than "
            };
            let (from, size) = (&data.from, size(reading.bytes));
            let line = format!("{object}: would be copied from {from} ({more}{size})");
            self.session.console.line(line)?;
            readings.push(reading);
        }
        let rate = match steps.first() {
            Some((_, node, _)) => {
                let total = readings.iter().map(|it| it.bytes).sum();
                self.upload_rate(node, total).await?
            }
            None => f64::INFINITY,
        };
        let pause = duration(pause(&readings, rate));
        let pause = match readings.iter().all(|it| it.is_complete) {
            true => pause,
            false => pause.replace("about", "more than"),
        };
        Ok(format!(
            "Nothing was changed, and nothing prevents the migration.\nThe copy would take {pause}. The pause also includes the project's stop and the stack's start."
        ))
    }

    /// The bytes per second that a node imports from here. It discards the archive, which breaks off inside of its file.
    async fn upload_rate(&self, node: &Node, total: u64) -> Result<f64> {
        let mut header = tar::Header::new_ustar();
        (header.set_path("trial")).map_err(Error::file("cannot make an archive"))?;
        header.set_size(2 * MAX_TRIAL_BYTES);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_cksum();
        let mut next = Bytes::copy_from_slice(header.as_bytes());
        // Zeros would travel too fast where SSH compresses.
        let noise = (0..CHUNK_BYTES as u64).map(|it| (it * it).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let noise = Bytes::from_iter(noise.map(|it| (it >> 56) as u8));
        let (sender, mut sent) = oneshot::channel();
        let (mut sender, mut bytes, began) = (Some(sender), 0, Instant::now());
        let chunks = std::iter::from_fn(move || {
            if bytes > total.min(MAX_TRIAL_BYTES) || began.elapsed() > MAX_TRIAL {
                let _ = sender.take()?.send(bytes);
                return None;
            }
            bytes += next.len() as u64;
            let chunk = std::mem::replace(&mut next, noise.clone());
            Some(Ok::<_, io::Error>(chunk))
        });
        let name = format!("{}.migrate-check", self.old.project.name);
        let path = format!("/volumes/{}/import", escape(&name));
        let query = [("node", node.id.as_str()), ("noClaim", "1")];
        let archive = StreamReader::new(stream::iter(chunks));
        let upload =
            async { collect(self.session.client.upload(&path, &query, archive).await?).await };
        match (upload.await, sent.try_recv()) {
            (Err(Error::Api { status: 400, .. }), Ok(bytes)) => {
                Ok(bytes as f64 / began.elapsed().as_secs_f64())
            }
            (Err(error), _) => Err(error),
            (Ok(_), _) => Err(Error::Failed(format!(
                "the node has accepted an incomplete archive: remove its volume {name}"
            ))),
        }
    }
}
