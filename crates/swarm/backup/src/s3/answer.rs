//! The XML of an S3 server. Servers differ in their namespaces and elements, so only the needed ones are read.

use reqwest::StatusCode;
use reqwest::header::HeaderMap;

/// The longest error code or region that is quoted. Those of S3 have up to 50 letters.
const MAX_WORD_LEN: usize = 64;

/// A page of a list of files.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Page {
    /// The files, with their sizes if the server gives them.
    pub(super) files: Vec<(String, Option<u64>)>,
    /// The sub-folders, if the request had a delimiter.
    pub(super) folders: Vec<String>,
    /// The token of the next page.
    pub(super) next: Option<String>,
}

impl Page {
    /// Parses a page of a list. Returns `None` for any other document, and for a truncated list without a token for the
    /// next page.
    pub(super) fn parse(xml: &str) -> Option<Page> {
        let (_, list) = xml.split_once("<ListBucketResult")?;
        let token = elements(list, "NextContinuationToken").find(|it| !it.is_empty());
        let next = match elements(list, "IsTruncated").next().as_deref() {
            Some("false") => None,
            Some(_) => Some(token?),
            None => token,
        };
        // A list that was cut must not pass for a shorter one.
        if next.is_none() && !list.contains("</ListBucketResult>") {
            return None;
        }
        let file = |xml: &str| {
            let size = elements(xml, "Size").next().and_then(|it| it.parse().ok());
            Some((elements(xml, "Key").next()?, size))
        };
        let files = list.split("<Contents").skip(1).map(file);
        let folders = list.split("<CommonPrefixes").skip(1);
        let folders = folders.map(|xml| elements(xml, "Prefix").next());
        Some(Page {
            files: files.collect::<Option<_>>()?,
            folders: folders.collect::<Option<_>>()?,
            next,
        })
    }

    /// Whether the following pages have no file that sorts before `name`. Not all servers sort their lists.
    pub(super) fn has_all_before(&self, name: &str) -> bool {
        self.files.last().is_some_and(|it| it.0.as_str() >= name) && self.files.is_sorted()
    }
}

/// Whether an answer with the status 404 says that the file is missing. A missing bucket, or a server that is not S3, gives
/// that status too.
pub(super) fn lacks_file(xml: &str) -> bool {
    elements(xml, "Code").any(|code| code == "NoSuchKey")
}

/// Whether the error is one that AWS's own clients repeat, although its status blames the request.
pub(super) fn is_transient(xml: &str) -> bool {
    let codes = ["RequestTimeout", "IncompleteBody", "OperationAborted"];
    elements(xml, "Code").any(|code| codes.contains(&code.as_str()))
}

/// Describes an answer that is not a success. `region` is the one that the request was signed for.
pub(super) fn refusal(status: StatusCode, headers: &HeaderMap, xml: &str, region: &str) -> String {
    let is_word = |text: &String| {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
        (1..=MAX_WORD_LEN).contains(&text.len()) && text.chars().all(is_plain)
    };
    let mut text = format!("the server answers {status}");
    if let Some(code) = elements(xml, "Code").find(is_word) {
        text += &format!(" {code}");
    }
    // The codes of Alibaba OSS and Tencent COS.
    let refuses_paths = ["SecondLevelDomainForbidden", "PathStyleDomainForbidden"];
    if elements(xml, "Code").any(|code| refuses_paths.contains(&code.as_str())) {
        text += ": it needs virtual-hosted style, as in --s3-endpoint 'https://{bucket}.HOST'";
    } else if [StatusCode::MOVED_PERMANENTLY, StatusCode::BAD_REQUEST].contains(&status)
        && !is_transient(xml)
    {
        let header = headers.get("x-amz-bucket-region");
        let header = header.and_then(|it| it.to_str().ok()).map(str::to_owned);
        let mut named = header.into_iter().chain(elements(xml, "Region"));
        text += &match named.find(is_word) {
            Some(right) if right == region => String::new(),
            Some(right) => format!(
                ", because the request was signed for the region {region}: use --s3-region {right}, and the endpoint of that region"
            ),
            None => format!(
                "; the request was signed for the region {region}: if the bucket is in another, name it with --s3-region"
            ),
        };
    }
    text
}

/// The texts of the elements `<NAME>`.
fn elements<'a>(xml: &'a str, name: &'a str) -> impl Iterator<Item = String> {
    let tags = xml.split('<').filter_map(|tag| tag.split_once('>'));
    tags.filter(move |(tag, _)| *tag == name)
        .map(|(_, text)| unescaped(text))
}

fn unescaped(text: &str) -> String {
    let letter = |entity: &str| match entity {
        "amp" => Some('&'),
        "lt" => Some('<'),
        "gt" => Some('>'),
        "quot" => Some('"'),
        "apos" => Some('\''),
        _ => char::from_u32(match entity.strip_prefix("#x") {
            Some(hex) => u32::from_str_radix(hex, 16).ok()?,
            None => entity.strip_prefix('#')?.parse().ok()?,
        }),
    };
    let mut parts = text.split('&');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let known = part.split_once(';');
        let known = known.and_then(|(entity, rest)| Some((letter(entity)?, rest)));
        let (first, rest) = known.unwrap_or(('&', part));
        plain.push(first);
        plain += rest;
    }
    plain
}
