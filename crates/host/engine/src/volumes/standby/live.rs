//! The source of a move. It serves rounds from the volume itself, so it needs neither room for a snapshot nor a pause.

use super::source::PERIOD;
use crate::engine::Engine;
use crate::volumes::store::Leaving;
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};
use volume_copy::mirror::{self, BUFFER, Fields, Frame, Index, LiveTree};
use volume_copy::standby::record::Description;
use volume_copy::standby::wire::{self, Header, Kind};
use volume_fs::Server;

/// How long a last round may spend reading the whole volume again, after a restart has lost its hashes. It needs a limit of its
/// own, because the service is down meanwhile, and the leader sees progress and keeps waiting.
const REREAD_LIMIT: Duration = Duration::from_secs(60);

/// What the source of a move knows of the volume's files. Keep it from one connection to the next.
#[derive(Default)]
pub struct MoveSource(LiveTree);

impl MoveSource {
    /// Lists the volume, and tells the receiver of the progress.
    fn index(
        &mut self,
        root: &File,
        server: Option<Server>,
        kind: Kind,
        out: &mut impl Write,
    ) -> io::Result<Index> {
        let (is_last, is_known, begun) = (kind == Kind::Last, self.0.is_known, Instant::now());
        if !is_known && !is_last {
            Frame::Estimate(mirror::measure(root)?).write(out)?;
            out.flush()?;
        }
        let settled = if is_last { None } else { mirror::settle(root)? };
        let told = RefCell::new((begun, out));
        let step = || {
            let (told_at, out) = &mut *told.borrow_mut();
            if told_at.elapsed() < PERIOD {
                return Ok(());
            } else if is_last && !is_known && begun.elapsed() > REREAD_LIMIT {
                return Err(io::Error::other(
                    "its daemon was restarted, and reading all files again takes too long: start the move again",
                ));
            }
            *told_at = Instant::now();
            Frame::Working.write(out)?;
            out.flush()
        };
        self.0.index(root, server, settled, is_last, &step)
    }
}

impl Engine {
    /// Serves rounds of a moving volume to an [`IncomingCopy`](super::IncomingCopy), until the receiver closes the socket.
    /// `await_last` returns when the last round may begin. This blocks.
    ///
    /// # Errors
    /// When the volume cannot be read, which the receiver is told too, or when the socket fails.
    pub fn serve_move(
        &self,
        name: &str,
        source: &mut MoveSource,
        socket: &UnixStream,
        await_last: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let mut input = BufReader::with_capacity(BUFFER, socket);
        let mut out = BufWriter::with_capacity(BUFFER, socket);
        let mut serve = || {
            while !input.fill_buf()?.is_empty() {
                let kind = match Fields(&mut input).number()? {
                    number if number == Kind::Live as u64 => Kind::Live,
                    number if number == Kind::Last as u64 => await_last().map(|()| Kind::Last)?,
                    _ => return Err(wire::invalid()),
                };
                self.serve_round(name, source, kind, &mut input, &mut out)?;
            }
            Ok(())
        };
        serve().map_err(|error| wire::give_up(error, &mut out))
    }

    fn serve_round(
        &self,
        name: &str,
        source: &mut MoveSource,
        kind: Kind,
        input: &mut impl BufRead,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let leaving = (kind == Kind::Last)
            .then(|| Leaving::watch(self, name))
            .transpose()?;
        // An import may have replaced the volume since the previous round.
        let volume = self.volume(name).map_err(io::Error::other)?.volume;
        let root = File::open(&volume.mountpoint)?;
        let index = source.index(&root, self.lasting_tracking_server(name), kind, out)?;
        let description = Description {
            labels: volume.labels,
            created_at: volume.created_at,
            marks: Vec::new(),
        };
        let header = Header {
            volumes: [(volume.name, description)].into(),
            term: String::new(),
            taken_after: 0,
            bytes: index.bytes,
            listing_bytes: index.listing.len() as u64,
        };
        let confirm = || leaving.as_ref().map_or(Ok(()), |it| it.check(&root));
        wire::send(kind, &header, &[index], input, out, &|| Ok(()), &confirm)
    }
}
