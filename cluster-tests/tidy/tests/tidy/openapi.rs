//! Generates the OpenAPI description of what Starling adds to Docker's API, and compares it with the committed one.
//!
//! The route table and the types are inputs of macros with one entry on a line, so they are read as text.

mod docker;
mod routes;
mod schemas;

use std::fs;

use serde_json::json;

use crate::support::{root, sources};

const FILE: &str = "docs/reference/openapi.json";
const REGENERATE: &str = "STARLING_REWRITE=1 cargo test -p tidy openapi";
const INTRODUCTION: &str = "The routes, query parameters and fields that Starling adds to the Docker Engine API. \
    A route or schema with `x-docker` is Docker's, and only its additions are described. \
    A path may start with a version, such as `/v1.44`. \
    `x-roles` lists the roles that may use a route. \
    A response omits a field with `x-omitempty` if it is empty, and always has the others. \
    Later versions may add fields and values.";

/// The paths below `directory` and the contents of its files.
fn files(directory: &str) -> Vec<(String, String)> {
    let directory = root().join(directory);
    let below = sources().into_iter().filter_map(|(path, content)| {
        let path = path.strip_prefix(&directory).ok()?;
        Some((path.to_string_lossy().into_owned(), content))
    });
    below.collect()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The text between the first `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

/// The parts of a text that are enclosed in `quote`.
fn quoted(text: &str, quote: char) -> impl Iterator<Item = &str> {
    text.split(quote).skip(1).step_by(2)
}

/// Each trimmed line of code, with the doc comment before it joined into one line.
fn documented(source: &str) -> Vec<(String, &str)> {
    let (mut lines, mut doc) = (Vec::new(), Vec::new());
    for line in source.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            doc.push(text.trim());
        } else if !line.is_empty() && !line.starts_with("//") && !line.starts_with("#[") {
            lines.push((std::mem::take(&mut doc).join(" "), line));
        }
    }
    lines
}

#[test]
fn the_description_matches_the_source() {
    let mut schemas = schemas::Schemas::read();
    let paths = routes::paths(&mut schemas);
    let error = json!({
        "description": "The request failed. The status is 401 if the caller's certificate was replaced or removed, \
            and 403 if its role does not allow the request.",
        "content": {"application/json": {"schema": schemas.of("lib", "ErrorResponse")}},
    });
    let library = read("crates/shared/api-types/src/lib.rs");
    let mut description = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Starling's additions to the Docker Engine API",
            "description": INTRODUCTION,
            "version": between(&library, "const API_VERSION: &str = \"", "\"").expect("the API's version"),
        },
        "x-generated-by": REGENERATE,
        "paths": paths,
        "components": {"responses": {"Error": error}, "schemas": schemas.finish()},
    });
    description.sort_all_objects();
    let generated = format!("{description:#}\n");
    if std::env::var_os("STARLING_REWRITE").is_some() {
        fs::write(root().join(FILE), &generated).expect("a writable checkout");
    }
    assert!(
        read(FILE) == generated,
        "{FILE} is outdated: run {REGENERATE}"
    );
}
