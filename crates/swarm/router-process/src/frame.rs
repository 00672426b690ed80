//! Frames on the control socket: a kind, the length of the content, the content, and perhaps descriptors.

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;

/// The size of a frame's header: one byte for the kind, and four for the length, in little-endian order.
const HEADER_BYTES: usize = 5;
/// The most descriptors in a frame. Four listeners and the two files of the access log need six.
const MAX_DESCRIPTORS: usize = 8;
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS));

/// A received frame. It lacks `Debug` because the content may have keys.
pub(crate) struct Frame {
    pub(crate) kind: u8,
    pub(crate) content: Vec<u8>,
    pub(crate) descriptors: Vec<OwnedFd>,
}

pub(crate) fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, text.into())
}

/// Sends a frame. The descriptors travel with its first byte.
pub(crate) async fn send(
    stream: &mut UnixStream,
    kind: u8,
    content: &[u8],
    descriptors: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let length = u32::try_from(content.len()).map_err(|_| invalid("a frame is too large"))?;
    let mut header = [kind; HEADER_BYTES];
    header[1..].copy_from_slice(&length.to_le_bytes());
    let first = || {
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
            return Err(invalid("a frame has too many descriptors"));
        }
        let data = [IoSlice::new(&header)];
        Ok(sendmsg(&*stream, &data, &mut control, SendFlags::NOSIGNAL)?)
    };
    let sent = stream.async_io(Interest::WRITABLE, first).await?;
    stream.write_all(&header[sent..]).await?;
    stream.write_all(content).await
}

/// Receives a frame whose content has at most `limit` bytes.
pub(crate) async fn receive(stream: &mut UnixStream, limit: usize) -> io::Result<Frame> {
    let mut header = [0; HEADER_BYTES];
    let first = || {
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut data = [IoSliceMut::new(&mut header)];
        let received = recvmsg(&*stream, &mut data, &mut control, RecvFlags::CMSG_CLOEXEC)?;
        let mut descriptors = Vec::new();
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(passed) = message {
                descriptors.extend(passed);
            }
        }
        if received.flags.contains(ReturnFlags::CTRUNC) {
            return Err(invalid("not all descriptors of a frame could be received"));
        }
        Ok((received.bytes, descriptors))
    };
    let (read, descriptors) = stream.async_io(Interest::READABLE, first).await?;
    stream.read_exact(&mut header[read..]).await?;
    let [kind, length @ ..] = header;
    let length = u32::from_le_bytes(length);
    if length as usize > limit {
        let text = format!("a frame has {length} bytes, and the limit is {limit}");
        return Err(invalid(text));
    }
    // Memory is allocated for the bytes that arrive, not for those that were announced.
    let mut content = Vec::new();
    let mut rest = stream.take(length.into());
    if rest.read_to_end(&mut content).await? < length as usize {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(Frame {
        kind,
        content,
        descriptors,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::io::Write as _;
    use std::os::fd::AsFd;

    #[tokio::test]
    async fn descriptors_stay_with_their_frame() {
        let (mut ours, mut theirs) = UnixStream::pair().unwrap();
        let (file, large) = (tempfile::tempfile().unwrap(), vec![7; 1 << 20]);
        let sending = async {
            send(&mut ours, 1, &large, &[]).await.unwrap();
            send(&mut ours, 2, b"", &[file.as_fd()]).await.unwrap();
        };
        let receiving = async {
            let first = receive(&mut theirs, large.len()).await.unwrap();
            (first, receive(&mut theirs, 0).await.unwrap())
        };
        let ((), (first, mut second)) = tokio::join!(sending, receiving);
        assert!(first.kind == 1 && first.content == large && first.descriptors.is_empty());
        assert_eq!((second.kind, second.descriptors.len()), (2, 1));
        let mut passed = File::from(second.descriptors.remove(0));
        passed.write_all(b"abc").unwrap();
        assert_eq!(file.metadata().unwrap().len(), 3);
    }

    #[tokio::test]
    async fn large_and_incomplete_frames_are_refused() {
        for (bytes, expected) in [
            (&[1, 9, 0, 0, 0][..], ErrorKind::InvalidData),
            (&[1, 8, 0, 0, 0, 1], ErrorKind::UnexpectedEof),
            (&[1, 8], ErrorKind::UnexpectedEof),
            (&[], ErrorKind::UnexpectedEof),
        ] {
            let (mut ours, mut theirs) = UnixStream::pair().unwrap();
            ours.write_all(bytes).await.unwrap();
            drop(ours);
            let refused = receive(&mut theirs, 8).await.err().unwrap();
            assert_eq!(refused.kind(), expected, "{bytes:?}");
        }
    }
}
