//! Property tests: the resolver handles arbitrary messages safely.

use super::{ZONE, question, text, zone};
use crate::dns::answer::{Answer, Transport, answer};
use proptest::prelude::*;

/// Checks that a message is dropped, forwarded or answered with a well-formed reply.
fn check(message: &[u8]) {
    for transport in [Transport::Udp, Transport::Tcp] {
        if let Answer::Reply(mut reply) = answer(message, &zone(ZONE), transport, 1) {
            assert!(reply.len() <= usize::from(u16::MAX));
            assert_eq!(reply[..2], message[..2]);
            reply[..2].copy_from_slice(&[0xab, 0xcd]);
            text(&reply);
        }
    }
}

proptest! {
    #[test]
    fn bytes(message in prop::collection::vec(any::<u8>(), 0..600)) {
        check(&message);
    }

    #[test]
    fn corrupted_queries_are_handled(
        query in prop::sample::select(vec!["web A", "tasks.web A 1232", "5.1.0.10.in-addr.arpa PTR 512"]),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        length in any::<prop::sample::Index>(),
        cut in any::<bool>(),
    ) {
        let mut message = question(query);
        for (at, byte) in changes {
            let at = at.index(message.len());
            message[at] = byte;
        }
        if cut {
            message.truncate(length.index(message.len()));
        }
        check(&message);
    }
}
