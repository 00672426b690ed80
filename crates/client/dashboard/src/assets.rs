//! The application's files. They are built from `web` and committed, so that compiling needs no Node.

use crate::answer::{self, Answer};
use bytes::Bytes;

const PAGE: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";

/// Returns the file at `path`.
pub(crate) fn find(path: &str) -> Option<Answer> {
    match path {
        "/" | "/index.html" => file(PAGE, include_bytes!("../dist/index.html")),
        "/app.js" => file(SCRIPT, include_bytes!("../dist/app.js")),
        "/app.css" => file(STYLE, include_bytes!("../dist/app.css")),
        "/terminal.js" => file(SCRIPT, include_bytes!("../dist/terminal.js")),
        "/terminal.css" => file(STYLE, include_bytes!("../dist/terminal.css")),
        "/icon.svg" => file("image/svg+xml", include_bytes!("../dist/icon.svg")),
        "/licences.txt" => file(TEXT, include_bytes!("../dist/licences.txt")),
        _ => None,
    }
}

fn file(media_type: &'static str, bytes: &'static [u8]) -> Option<Answer> {
    Some(answer::content(media_type, Bytes::from_static(bytes)))
}
