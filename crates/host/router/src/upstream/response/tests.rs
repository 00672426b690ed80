use super::*;

type Read = (ResponseHead, HeaderMap, Vec<u8>, Option<HeaderMap>);

/// Reads `bytes` in packets of `size`. `None` if the response is incomplete.
fn read(bytes: &[u8], size: usize) -> Result<Option<Read>, Failure> {
    let (mut buffer, mut headers, mut head) = (BytesMut::new(), HeaderMap::new(), None);
    let (mut body, mut trailers) = (Vec::new(), None);
    for packet in bytes.chunks(size) {
        buffer.extend_from_slice(packet);
        if head.is_none() {
            head = take_head(&mut buffer, &mut headers, false)?;
        }
        while let Some(head) = &mut head
            && let Some(frame) = head.framing.take(&mut buffer)?
        {
            match frame.into_data() {
                Ok(data) => body.extend(data),
                Err(frame) => trailers = frame.into_trailers().ok(),
            }
        }
    }
    let head = head.filter(|it| matches!(it.framing, Framing::Ended | Framing::UntilClose));
    Ok(head.map(|head| (head, headers, body, trailers)))
}

const SAMPLES: [&str; 3] = [
    "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nConnection: x-a\r\nX-A: 1\r\nKeep-Alive: 5\r\nX-B:\r\n\r\nhello",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;a\r\nhe\r\n3\r\nllo\r\n0\r\nSum: 1\r\n\r\n",
    "HTTP/1.0 200 OK\r\n\r\nhello",
];

#[test]
fn each_framing_gives_the_body_and_no_field_of_the_connection() {
    let [sized, chunked, unframed] = SAMPLES.map(|it| read(it.as_bytes(), 1).unwrap().unwrap());
    assert!(
        [&sized, &chunked, &unframed]
            .iter()
            .all(|it| it.2 == b"hello")
    );
    assert_eq!(
        sized.1.keys().collect::<Vec<_>>(),
        ["content-length", "x-b"]
    );
    assert_eq!(chunked.3.unwrap()["sum"], "1");
    assert_eq!(
        [
            sized.0.keeps_alive,
            chunked.0.keeps_alive,
            unframed.0.keeps_alive
        ],
        [true, true, false]
    );
}

#[test]
fn an_ambiguous_or_endless_head_is_refused() {
    for fields in [
        "Content-Length: 1\r\nContent-Length: 2",
        "Content-Length: -1",
        "Content-Length: 1\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: gzip, chunked",
        "A : b",
        &format!("A: {}", "b".repeat(BUFFER_BYTES)),
    ] {
        let text = format!("HTTP/1.1 200 OK\r\n{fields}\r\n\r\n");
        assert_eq!(read(text.as_bytes(), 4096), Err(INVALID), "{fields:.60}");
    }
}

#[test]
fn fuzz_a_response_does_not_depend_on_its_packets() {
    test_support::fuzz(10_000, |mut seed| {
        let mut below = |limit: usize| {
            seed = (seed ^ (seed >> 29))
                .wrapping_add(1)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15);
            (seed >> 33) as usize % limit
        };
        let mut bytes = SAMPLES[below(SAMPLES.len())].as_bytes().to_vec();
        for _ in 0..below(4) {
            let (at, byte) = (below(bytes.len()), b"\r\n :;,019f\0\xff"[below(12)]);
            match below(3) {
                0 => bytes[at] = byte,
                1 => bytes.insert(at, byte),
                _ => drop(bytes.remove(at)),
            }
        }
        let whole = read(&bytes, bytes.len());
        assert_eq!(
            whole,
            read(&bytes, 1 + below(9)),
            "{}",
            bytes.escape_ascii()
        );
        let Ok(Some((_, headers, body, _))) = whole else {
            return false;
        };
        let length = headers
            .get(CONTENT_LENGTH)
            .map(|it| it.to_str().unwrap().parse::<usize>().unwrap());
        assert!(
            length.is_none_or(|it| it == body.len()),
            "{}",
            bytes.escape_ascii()
        );
        true
    });
}
