//! Errors, warnings and results in the forms that BuildKit's clients read.

use api_types::StringMap;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use builder::{Checked, Error, Exported, Location, Source, Warning};
use buildkit::proto::{Any, Position, Range, RpcStatus, SourceInfo, VertexWarning};
use buildkit::{Code, Status, names};
use serde_json::{Value, json};

const LANGUAGE: &str = "Dockerfile";
/// The size limit of a Dockerfile attached to an error. It is sent in a header, and a client that rejects the header
/// sees no error at all.
const MAX_SOURCE: usize = 512 << 10;

/// Converts an error to a gRPC status, with the source lines for the client to show.
pub(crate) fn status(error: Error) -> Status {
    let location = error
        .location
        .as_ref()
        .filter(|at| at.source.data.len() <= MAX_SOURCE);
    let detail = location.map(|at| Any {
        type_url: names::SOURCE_DETAIL.to_owned(),
        value: json!({ "info": source(&at.source), "ranges": ranges(location) })
            .to_string()
            .into(),
    });
    // Clients print any other code before the message.
    Status::from(RpcStatus {
        code: Code::Unknown.into(),
        message: error.message,
        details: Vec::from_iter(detail),
    })
}

fn source(source: &Source) -> Value {
    json!({ "filename": source.filename, "language": LANGUAGE, "data": BASE64_STANDARD.encode(&source.data) })
}

fn ranges(location: Option<&Location>) -> Value {
    location
        .iter()
        .map(|at| json!({ "start": { "line": at.first }, "end": { "line": at.last } }))
        .collect()
}

/// `Rule: text (line N)`.
pub fn short(warning: &Warning) -> String {
    let line = warning
        .location
        .as_ref()
        .map(|at| format!(" (line {})", at.first));
    let colon = if warning.rule.is_empty() { "" } else { ": " };
    format!(
        "{}{colon}{}{}",
        warning.rule,
        warning.message,
        line.unwrap_or_default()
    )
}

pub(crate) fn warning(vertex: String, warning: &Warning) -> VertexWarning {
    let position = |line: u32| {
        Some(Position {
            line: line.cast_signed(),
            character: 0,
        })
    };
    let location = warning.location.as_ref();
    let description = Some(warning.description.clone()).filter(|text| !text.is_empty());
    VertexWarning {
        vertex,
        level: 1,
        short: short(warning).into(),
        detail: description.into_iter().map(Into::into).collect(),
        url: warning.url.clone(),
        info: location.map(|at| SourceInfo {
            filename: at.source.filename.clone(),
            data: at.source.data.clone().into(),
            language: LANGUAGE.to_owned(),
        }),
        ranges: Vec::from_iter(location.map(|at| Range {
            start: position(at.first),
            end: position(at.last),
        })),
    }
}

/// The response to `--check`.
pub(crate) fn checked(checked: &Checked) -> StringMap {
    let warnings = checked.warnings.iter().map(|warning| {
        json!({
            "ruleName": warning.rule,
            "description": warning.description,
            "url": warning.url,
            "detail": warning.message,
            "location": { "ranges": ranges(warning.location.as_ref()) },
        })
    });
    let mut result =
        json!({ "warnings": warnings.collect::<Value>(), "sources": [source(&checked.source)] });
    if let Some(error) = &checked.error {
        let location = json!({ "ranges": ranges(error.location.as_ref()) });
        result["buildError"] = json!({ "message": error.message, "location": location });
    }
    let fails = checked.error.is_some() || !checked.warnings.is_empty();
    StringMap::from([
        ("result.json".into(), format!("{result:#}")),
        ("result.statuscode".into(), u8::from(fails).to_string()),
        ("version".into(), "1.0.0".into()),
    ])
}

/// The data for `--iidfile` and `--metadata-file`.
pub(crate) fn exported(exported: &Exported) -> StringMap {
    let mut answer = StringMap::new();
    if let Some(id) = &exported.image {
        // Only a pushed image has a manifest.
        let digest = exported
            .pushed
            .first()
            .map_or(id.as_str(), |(_, manifest)| manifest.as_str());
        answer.insert("containerimage.digest".into(), digest.into());
        answer.insert("containerimage.config.digest".into(), id.to_string());
    }
    if !exported.names.is_empty() {
        let names: Vec<_> = exported.names.iter().map(ToString::to_string).collect();
        answer.insert("image.name".into(), names.join(","));
    }
    answer
}
