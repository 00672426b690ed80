//! Directory transfers over a call. The sender lists the selected entries, each directory before its contents and names
//! in byte order. The receiver requests the files that it lacks by their indexes in that list.

mod follow;
mod receive;
mod selection;
mod send;
mod stat;
#[cfg(test)]
mod tests;
mod walk;

pub use receive::Receiver;
pub use selection::Selection;
pub use send::{Source, send};
pub use stat::Kind;
pub use walk::files;

use bytes::Bytes;
use tonic::Status;

use crate::grpc::Input;
use crate::proto::{Packet, PacketKind};

fn packet(kind: PacketKind, id: u32, data: Bytes) -> Packet {
    Packet {
        kind: kind.into(),
        stat: None,
        id,
        data,
    }
}

/// Receives the next packet of an unfinished transfer.
async fn expect(input: &mut Input) -> Result<Packet, Status> {
    match input.next::<Packet>().await? {
        Some(packet) if packet.kind() == PacketKind::Err => {
            Err(Status::unknown(String::from_utf8_lossy(&packet.data)))
        }
        Some(packet) => Ok(packet),
        None => Err(Status::aborted("the file transfer was interrupted")),
    }
}

fn unreadable(path: &[u8], error: impl Into<std::io::Error>) -> Status {
    let path = String::from_utf8_lossy(path);
    Status::unknown(format!("cannot read ./{path}: {}", error.into()))
}
