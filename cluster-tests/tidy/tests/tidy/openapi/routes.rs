//! The operations of the description. The route table gives methods and paths, `roles.rs` the roles, and a handler's
//! doc comment the rest:
//!
//! ```text
//! /// Route `NAME`: What it does.
//! /// - Query `KEY` (`TYPE`): What it means.
//! /// - Body (`TYPE`)
//! /// - Response STATUS (`TYPE`): What it means.
//! ```
//!
//! `TYPE` is written as at the root of `api-types`, or is a media type. A body of `Option<…>` may be omitted, and a
//! response without a type is empty. A parameter of `Required<…>` must be sent.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::schemas::{Schemas, with_values};
use super::{between, docker, files, quoted, read};

/// The methods that `ANY` stands for.
const METHODS: &[&str] = &["GET", "HEAD", "POST", "PUT", "DELETE"];

pub(super) fn paths(schemas: &mut Schemas) -> Value {
    let mut operations = operations(schemas);
    let table = read("crates/api/src/router/table.rs");
    let table = between(&table, "= routes! {", "\n};").expect("the route table");
    let roles = read("crates/api/src/router/roles.rs");
    let mut paths = json!({});
    for line in table.lines() {
        let words = Vec::from_iter(line.split_whitespace().map(|it| it.trim_matches('"')));
        let [method, path, name, ..] = words[..] else {
            continue;
        };
        if !method.chars().all(|it| it.is_ascii_uppercase()) || !path.starts_with('/') {
            continue;
        }
        let is_dockers = docker::has_route(name);
        let Some(mut operation) = operations.remove(name) else {
            assert!(
                is_dockers,
                "describe the route {name} in its handler's comment: see {}",
                file!()
            );
            continue;
        };
        if is_dockers {
            operation["x-docker"] = true.into();
        }
        operation["x-roles"] = admitted(&roles, name).into();
        operation["responses"]["default"] = json!({"$ref": "#/components/responses/Error"});
        let item = &mut paths[path.replace("..}", "}")];
        for key in path.split('/').filter_map(|it| between(it, "{", "}")) {
            let mut parameter = json!({
                "name": key.trim_end_matches('.'), "in": "path", "required": true, "schema": {"type": "string"},
            });
            if key.ends_with("..") {
                parameter["description"] = "May contain slashes.".into();
            }
            push(&mut operation["parameters"], parameter);
        }
        if method == "ANY" {
            for method in METHODS.iter().map(|it| it.to_lowercase()) {
                operation["operationId"] = format!("{name}_{method}").into();
                item[method] = operation.clone();
            }
        } else {
            operation["operationId"] = name.into();
            item[method.to_lowercase()] = operation;
        }
    }
    assert!(
        operations.is_empty(),
        "the route table lacks {:?}",
        operations.keys()
    );
    paths
}

/// The roles that may use a route of this host, the least first.
fn admitted(source: &str, route: &str) -> Vec<String> {
    let arms = between(source, "fn here(", "\n}").expect("the roles of the routes");
    let roles = between(arms, &format!("\"{route}\""), "]").and_then(|it| it.split_once("&["));
    let roles = roles.into_iter().flat_map(|it| it.1.split(','));
    roles
        .chain(["Admin"])
        .map(|it| it.trim().to_lowercase())
        .collect()
}

/// The described operations, by the name of their route.
fn operations(schemas: &mut Schemas) -> BTreeMap<String, Value> {
    let mut operations = BTreeMap::new();
    for (path, source) in files("crates/api/src") {
        let source = source
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        for part in source.split("/// Route `").skip(1) {
            let (name, part) = part
                .split_once("`: ")
                .expect("a colon after the route's name");
            let operation = operation(schemas, part);
            let previous = operations.insert(name.to_owned(), operation);
            assert!(previous.is_none(), "{name} is described twice");
            if !docker::has_route(name) {
                let handler = part.split_once("\n}").map_or(part, |it| it.0);
                require_described(&path, handler, |_| false);
            }
        }
        require_described(&path, source, docker::has_parameter);
    }
    operations
}

/// Fails if `source` reads a query parameter that it does not describe.
fn require_described(path: &str, source: &str, is_exempt: fn(&str) -> bool) {
    let code = String::from_iter(source.split_whitespace());
    for call in code.split("query.").skip(1) {
        let Some(("get" | "all" | "flag" | "boolean" | "number", rest)) = call.split_once("(\"")
        else {
            continue;
        };
        let key = rest.split('"').next().unwrap_or_default();
        assert!(
            is_exempt(key) || source.contains(&format!("/// - Query `{key}`")),
            "{path}: describe the query parameter {key} in its handler's comment: see {}",
            file!()
        );
    }
}

/// Reads the comment that `text` starts in, up to an empty line.
fn operation(schemas: &mut Schemas, text: &str) -> Value {
    let mut lines = text.lines();
    let mut comment = lines.next().unwrap_or_default().to_owned();
    for line in lines.map_while(|it| it.strip_prefix("/// ")) {
        comment += if line.starts_with("- ") { "\n" } else { " " };
        comment += line.trim();
    }
    let mut items = comment.split("\n- ");
    let mut operation = json!({"description": items.next()});
    for item in items {
        let (head, doc) = item.split_once(": ").unwrap_or((item, ""));
        let rust_type = between(head, "(`", "`)");
        match (&Vec::from_iter(head.split(' '))[..], rust_type) {
            (["Query", ..], Some(rust_type)) => {
                let required = rust_type
                    .strip_prefix("Required<")
                    .and_then(|it| it.strip_suffix('>'));
                let parameter = json!({
                    "name": quoted(head, '`').next(),
                    "in": "query",
                    "description": doc,
                    "required": required.is_some(),
                    "schema": with_values(schemas.of("lib", required.unwrap_or(rust_type)), doc),
                });
                push(&mut operation["parameters"], parameter);
            }
            (["Body", ..], Some(rust_type)) => {
                let required = !rust_type.starts_with("Option<");
                operation["requestBody"] =
                    json!({"required": required, "content": content(schemas, rust_type)});
            }
            (["Response", status, ..], _) => {
                let response = &mut operation["responses"][*status];
                response["description"] = if doc.is_empty() { "Success." } else { doc }.into();
                if let Some(rust_type) = rust_type {
                    response["content"] = content(schemas, rust_type);
                }
            }
            _ => panic!("cannot read `{item}`: see {}", file!()),
        }
    }
    assert!(
        operation["responses"].is_object(),
        "name a response: {comment}"
    );
    operation
}

fn content(schemas: &mut Schemas, rust_type: &str) -> Value {
    match rust_type.contains('/') {
        true => json!({rust_type: {}}),
        false => json!({"application/json": {"schema": schemas.of("lib", rust_type)}}),
    }
}

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(list) => list.push(item),
        None => *list = json!([item]),
    }
}
