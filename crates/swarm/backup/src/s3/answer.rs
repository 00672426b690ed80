//! The XML of an S3 server. Servers differ in their namespaces and elements, so only the needed ones are read.

use reqwest::StatusCode;
use reqwest::header::HeaderMap;
use xmlparser::{ElementEnd, Reference, Stream, Token, Tokenizer};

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
        let (mut page, mut is_truncated, mut is_whole) = (Page::default(), None, false);
        let (mut key, mut size, mut prefix) = (None, None, None);
        for (name, text) in closed_elements(xml) {
            match name {
                "Key" => key = Some(text),
                "Size" => size = text.parse().ok(),
                "Contents" => page.files.push((key.take()?, size.take())),
                "Prefix" => prefix = Some(text),
                "CommonPrefixes" => page.folders.push(prefix.take()?),
                "NextContinuationToken" if !text.is_empty() => page.next = Some(text),
                "IsTruncated" => is_truncated = Some(text != "false"),
                "ListBucketResult" => is_whole = true,
                _ => {}
            }
        }
        if !is_truncated.unwrap_or(page.next.is_some()) {
            page.next = None;
        } else if page.next.is_none() {
            return None;
        }
        // A list that was cut must not pass for a shorter one.
        is_whole.then_some(page)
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
fn elements(xml: &str, name: &str) -> impl Iterator<Item = String> {
    closed_elements(xml).filter_map(move |(found, text)| (found == name).then_some(text))
}

/// The name and the last text of each element, in the order of their end tags, up to the first syntax error.
fn closed_elements(xml: &str) -> impl Iterator<Item = (&str, String)> {
    let mut content = String::new();
    let tokens = Tokenizer::from(xml.trim_start()).map_while(Result::ok);
    tokens.filter_map(move |token| {
        match token {
            Token::ElementStart { .. } => content.clear(),
            Token::Text { text } => content.extend(characters(text.as_str())),
            Token::Cdata { text, .. } => content += text.as_str(),
            Token::ElementEnd {
                end: ElementEnd::Close(_, name),
                ..
            } => {
                return Some((name.as_str(), std::mem::take(&mut content)));
            }
            _ => {}
        }
        None
    })
}

/// Resolves references such as `&amp;`.
fn characters(text: &str) -> impl Iterator<Item = char> {
    let mut stream = Stream::from(text);
    std::iter::from_fn(move || {
        let mut ahead = stream;
        if let Ok(Reference::Char(letter)) = ahead.consume_reference() {
            stream = ahead;
            return Some(letter);
        }
        let letter = text[stream.pos()..].chars().next()?;
        stream.advance(letter.len_utf8());
        Some(letter)
    })
}
