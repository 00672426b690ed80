//! The client against the answers of several servers.

use super::*;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const PAUSE: Duration = Duration::from_millis(5);
/// At the end of an answer, this makes the server send spaces until the client leaves.
const ENDLESS: &str = "...";

/// A folder on a server that gives `answers` in turn and repeats the last. Also returns the heads of its requests.
async fn served(answers: &[&str]) -> (S3Folder, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = S3Settings {
        endpoint: &format!("http://{}", listener.local_addr().unwrap()),
        region: "us-east-1",
        ca_pem: "",
        access_key: "ACCESS",
        secret_key: "secret",
    };
    let mut folder = S3Folder::new("bucket/a&b", &settings).unwrap();
    folder.retries.first_pause = PAUSE;
    let answers = Vec::from_iter(answers.iter().map(|it| format!("HTTP/1.0 {it}")));
    let (heads, seen) = channel();
    tokio::spawn(async move {
        for answer in answers.iter().chain(answers.last().into_iter().cycle()) {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            let length = head.split_once("content-length: ");
            let length = length.and_then(|(_, rest)| rest.lines().next()?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            stream.read_exact(&mut body).await.unwrap();
            let _ = heads.send(head);
            stream.write_all(answer.as_bytes()).await.unwrap();
            while answer.ends_with(ENDLESS) && stream.write_all(&[b' '; 1 << 16]).await.is_ok() {}
        }
    });
    (folder, seen)
}

#[tokio::test]
async fn lists_are_read_in_any_namespace() {
    let (folder, seen) = served(&[
        "200 OK\r\n\r\n<?xml version='1.0' encoding='UTF-8'?>\
         <ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'><Name>bucket</Name>\
         <NextContinuationToken>t&#43;1</NextContinuationToken><KeyCount>1</KeyCount><IsTruncated>true</IsTruncated>\
         <Contents><Key>a&amp;b/one</Key><Generation>1</Generation></Contents></ListBucketResult>",
        "200 OK\r\n\r\n<ListBucketResult><Contents><Key>a&#x26;b/two</Key></Contents></ListBucketResult>",
    ])
    .await;
    assert_eq!(folder.list("").await.unwrap(), ["one", "two"]);
    let second = seen.try_iter().nth(1).unwrap();
    assert!(second.contains("continuation-token=t%2B1"), "{second}");
    let cut = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    let unfinished = "<ListBucketResult><IsTruncated>false</IsTruncated>";
    // The next page would begin after the files that this one has lost.
    let broken = "<ListBucketResult><NextContinuationToken>t</NextContinuationToken><Contents><Ke";
    for wrong in ["<html></html>", cut, unfinished, broken] {
        assert_eq!(Page::parse(wrong), None);
    }
}

#[test]
fn a_list_may_have_any_syntax_of_xml() {
    let xml = "\n<?xml version='1.0'?>\n<s3:ListBucketResult xmlns:s3='a'>\n<Prefix/><!-- <Contents> -->\n\
        <Contents>\n<Key a='b'>é&lt;<![CDATA[&lt;]]>&#1;</Key>\n<Size>7</Size></Contents></s3:ListBucketResult>";
    let files = Page::parse(xml).unwrap().files;
    assert_eq!(files, [("é<&lt;&#1;".to_owned(), Some(7))]);
}

#[tokio::test]
async fn a_write_has_a_signed_checksum() {
    let (folder, seen) = served(&["200 OK\r\n\r\n"]).await;
    folder.put("one", b"abc".to_vec()).await.unwrap();
    let head = seen.try_recv().unwrap();
    for part in [
        "content-md5: kAFQmDzST7DWlj99KOF/cg==\r\n",
        "X-Amz-SignedHeaders=content-md5%3Bhost",
    ] {
        assert!(head.contains(part), "{head}");
    }
}

#[tokio::test]
async fn a_write_states_its_length_once_also_for_an_empty_file() {
    let (folder, seen) = served(&["200 OK\r\n\r\n"]).await;
    for size in [0, 3] {
        folder.put("one", vec![7; size]).await.unwrap();
        let head = seen.try_recv().unwrap();
        let lengths = head.lines().filter(|it| it.starts_with("content-length"));
        assert_eq!(Vec::from_iter(lengths), [format!("content-length: {size}")]);
    }
}

#[tokio::test]
async fn only_failures_of_the_server_are_repeated_with_growing_pauses() {
    let busy = "503 Slow Down\r\n\r\n<Error><Code>SlowDown</Code></Error>";
    let (folder, seen) = served(&[busy, "500 Error\r\n\r\n", "200 OK\r\n\r\n"]).await;
    folder.put("one", b"abc".to_vec()).await.unwrap();
    let has_body = |head: &String| head.contains("content-length: 3");
    assert_eq!(seen.try_iter().filter(has_body).count(), 3);

    let (folder, seen) = served(&[busy]).await;
    let start = Instant::now();
    let error = folder.delete("one").await.unwrap_err().0;
    assert!(
        error.ends_with("503 Service Unavailable SlowDown"),
        "{error}"
    );
    assert_eq!(seen.try_iter().count(), 4);
    assert!(start.elapsed() >= PAUSE * (1 + 2 + 4));

    let (folder, seen) = served(&["403 Forbidden\r\n\r\n"]).await;
    folder.delete("one").await.unwrap_err();
    assert_eq!(seen.try_iter().count(), 1);
}

#[tokio::test]
async fn a_wrong_region_is_named() {
    for (answer, remedy) in [
        (
            "400 Bad\r\n\r\n<Error><Code>MissingFields</Code><Message>ACCESS</Message></Error>",
            "name it with --s3-region",
        ),
        (
            "400 Bad\r\n\r\n<Error><Region>eu-west-1</Region></Error>",
            "--s3-region eu-west-1",
        ),
        (
            "301 Moved\r\nx-amz-bucket-region: eu-west-2\r\n\r\n",
            "--s3-region eu-west-2",
        ),
    ] {
        let error = served(&[answer]).await.0.delete("one").await.unwrap_err().0;
        assert!(error.contains("region us-east-1"), "{error}");
        assert!(
            error.contains(remedy) && !error.contains("ACCESS"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn no_answer_is_read_without_a_limit() {
    let (folder, _) = served(&["200 OK\r\n\r\n..."]).await;
    folder.put("one", b"abc".to_vec()).await.unwrap();
    folder.delete("one").await.unwrap();
    assert_eq!(folder.get("one", 3).await.unwrap().len(), 4);
    assert!(folder.list("").await.unwrap_err().0.contains("32 MiB"));

    let (folder, _) = served(&["403 Forbidden\r\n\r\n<Code>AccessDenied</Code>..."]).await;
    let error = folder.get("one", usize::MAX - 1).await.unwrap_err().0;
    assert!(error.ends_with("AccessDenied"), "{error}");

    let page = "200 OK\r\n\r\n<ListBucketResult><NextContinuationToken>t</NextContinuationToken></ListBucketResult>";
    let (folder, seen) = served(&[page]).await;
    assert!(folder.list("").await.unwrap_err().0.contains("1000 pages"));
    assert_eq!(seen.try_iter().count(), MAX_PAGES);
}

#[tokio::test]
async fn a_list_has_sizes_and_folders() {
    let (folder, seen) = served(
        &["200 OK\r\n\r\n<ListBucketResult><Prefix>a&amp;b/</Prefix>\
         <Contents><Size>7</Size><Key>a&amp;b/one</Key></Contents>\
         <CommonPrefixes><Prefix>a&amp;b/data/</Prefix></CommonPrefixes></ListBucketResult>"],
    )
    .await;
    assert_eq!(folder.folders().await.unwrap(), ["data"]);
    assert!(seen.try_recv().unwrap().contains("delimiter=%2F"));
    let files = folder.sizes("", None).await.unwrap().files;
    assert_eq!(files, [("one".to_owned(), 7)]);
}

#[tokio::test]
async fn a_list_ends_early_only_if_it_is_sorted_and_has_reached_the_name() {
    let page = |name: &str, next: &str| {
        format!(
            "200 OK\r\n\r\n<ListBucketResult><NextContinuationToken>{next}</NextContinuationToken>\
             <Contents><Key>a&amp;b/{name}</Key><Size>1</Size></Contents></ListBucketResult>"
        )
    };
    for (first, second, pages) in [("a", "n", 2), ("a", "b", 3), ("b", "a", 4)] {
        let answers = [
            page(first, "t"),
            page(second, "t"),
            page("x", "t"),
            page("y", ""),
        ];
        let (folder, _) = served(&answers.each_ref().map(String::as_str)).await;
        let list = folder.sizes("", Some("m")).await.unwrap();
        assert_eq!((list.files.len(), list.is_cut), (pages, pages < 4));
        assert_eq!(folder.requests.load(Relaxed), pages as u64);
    }
}

#[tokio::test]
async fn deleting_a_missing_file_succeeds_but_not_in_a_missing_bucket() {
    let (folder, _) = served(&[
        "404 Not Found\r\n\r\n<Code>NoSuchKey</Code>",
        "404 Not Found\r\n\r\n<Code>NoSuchBucket</Code>",
        "404 Not Found\r\n\r\n",
        "403 Forbidden\r\n\r\n<Code>NoSuchKey</Code>",
    ])
    .await;
    folder.delete("one").await.unwrap();
    for reason in ["NoSuchBucket", "404", "403"] {
        assert!(folder.delete("one").await.unwrap_err().0.contains(reason));
    }
}

#[tokio::test]
async fn only_a_missing_key_is_an_absent_file() {
    let (folder, seen) = served(&[
        "206 Partial\r\n\r\nabc",
        "416 Range\r\n\r\n",
        "404 Not Found\r\n\r\n<Code>NoSuchKey</Code>",
        "404 Not Found\r\n\r\n<Code>NoSuchBucket</Code>",
        "404 Not Found\r\n\r\n",
        "403 Forbidden\r\n\r\n",
        "200 OK\r\n\r\nthe whole file",
    ])
    .await;
    let read = || folder.read("one", Some(5), 3);
    assert_eq!(read().await.unwrap().unwrap(), b"abc");
    assert!(seen.try_recv().unwrap().contains("range: bytes=5-7\r\n"));
    assert_eq!(read().await.unwrap().unwrap(), b"");
    assert_eq!(read().await.unwrap(), None);
    for reason in ["NoSuchBucket", "404", "403", "ranges"] {
        assert!(read().await.unwrap_err().0.contains(reason));
    }
}

#[tokio::test]
async fn the_content_range_tells_where_an_answer_begins_whatever_its_status() {
    for status in ["200 OK", "206 Partial"] {
        let answer = |range| format!("{status}\r\ncontent-range: {range}\r\n\r\nabc");
        let answers = ["bytes 5-7/9", "bytes 0-8/9", "bytes 50-52/99", "5-7"].map(answer);
        let (folder, _) = served(&answers.each_ref().map(String::as_str)).await;
        let read = || folder.read("one", Some(5), 3);
        assert_eq!(read().await.unwrap().unwrap(), b"abc");
        for _ in 1..answers.len() {
            assert!(read().await.unwrap_err().0.contains("ranges"));
        }
    }
}

#[tokio::test]
async fn a_patient_client_repeats_a_request_whose_answer_was_cut() {
    let cut = "200 OK\r\ncontent-length: 3\r\n\r\na";
    let (mut folder, _) = served(&[cut, cut, "200 OK\r\n\r\nabc"]).await;
    folder.read("one", None, 9).await.unwrap_err();
    folder.retries.is_patient = true;
    assert_eq!(folder.read("one", None, 9).await.unwrap().unwrap(), b"abc");
}

#[tokio::test]
async fn time_outs_are_repeated_and_not_blamed_on_the_region() {
    let late = "400 Bad\r\n\r\n<Error><Code>RequestTimeout</Code></Error>";
    let (folder, _) = served(&[late, "408 Timeout\r\n\r\n", "200 OK\r\n\r\n"]).await;
    folder.put("one", b"abc".to_vec()).await.unwrap();
    let error = served(&[late]).await.0.delete("one").await.unwrap_err().0;
    assert!(error.ends_with("RequestTimeout"), "{error}");
}

#[tokio::test]
async fn a_patient_client_outlasts_many_failures_and_signs_each_attempt() {
    let (busy, cut) = ("503 Slow\r\n\r\n", "200 OK\r\ncontent-length: 3\r\n\r\na");
    let answers = [&[busy; 4][..], &[cut; 4], &["200 OK\r\n\r\n"]].concat();
    let (mut folder, seen) = served(&answers).await;
    folder.retries.is_patient = true;
    folder.put("one", b"abc".to_vec()).await.unwrap();
    // The pauses add up to more than a second, which is the resolution of a signature's date.
    let heads = Vec::from_iter(seen.try_iter());
    assert_ne!(heads[0], heads[8]);
}

#[test]
fn patience_lasts_five_minutes_unless_the_server_was_never_reached() {
    let waited = |is_patient, fault| {
        let retries = Retries {
            is_patient,
            ..Retries::FEW
        };
        let (mut backoff, mut attempts, mut failing) = (retries.backoff(), 1, Duration::ZERO);
        while retries.repeats(fault, attempts, failing) {
            (attempts, failing) = (attempts + 1, failing + backoff.next_pause());
        }
        failing.as_secs()
    };
    let faults = [Fault::Busy, Fault::Lost, Fault::Unreached];
    assert_eq!(faults.map(|it| waited(true, it)), [300, 300, 15]);
    assert_eq!(faults.map(|it| waited(false, it)), [3, 0, 0]);
    assert!(!retries::passes(StatusCode::INSUFFICIENT_STORAGE, ""));
}

#[tokio::test]
async fn the_bucket_is_in_the_host_only_if_the_endpoint_says_so() {
    let url = |endpoint| {
        let settings = S3Settings {
            endpoint,
            region: "here",
            ca_pem: "",
            access_key: "a",
            secret_key: "b",
        };
        let folder = S3Folder::new("files/swarm", &settings).ok()?;
        Some(folder.bucket.object_url("swarm/one").to_string())
    };
    for (endpoint, expected) in [
        (
            "http://{bucket}.s3.test:9",
            Some("http://files.s3.test:9/swarm/one"),
        ),
        (
            "http://files.s3.test",
            Some("http://files.s3.test/files/swarm/one"),
        ),
        ("http://s3.{bucket}.test", None),
    ] {
        assert_eq!(url(endpoint).as_deref(), expected);
    }
    let refusal = "403 No\r\n\r\n<Code>SecondLevelDomainForbidden</Code>";
    let error = served(&[refusal]).await.0.delete("one").await.unwrap_err();
    assert!(error.0.contains("https://{bucket}.HOST"), "{error}");
}
