//! Directories over a call. The sender lists what is selected, directories before what is in them and names in the order of
//! their bytes; the receiver asks for the files that he lacks by their places in that list.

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

/// The next packet of a transfer that is not over.
async fn expect(input: &mut Input) -> Result<Packet, Status> {
    match input.next::<Packet>().await? {
        Some(packet) if packet.kind() == PacketKind::Err => {
            Err(Status::unknown(String::from_utf8_lossy(&packet.data)))
        }
        Some(packet) => Ok(packet),
        None => Err(Status::aborted("the transfer of files was broken off")),
    }
}

fn unreadable(path: &[u8], error: impl Into<std::io::Error>) -> Status {
    let path = String::from_utf8_lossy(path);
    Status::unknown(format!("cannot read ./{path}: {}", error.into()))
}
