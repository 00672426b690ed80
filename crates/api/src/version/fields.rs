//! Gives a response the fields of the version that was requested, by the rules of [`history`].

use super::Version;
use super::document::{self, Members, Node};
use super::history::{self, Former, Rule};
use crate::ApiError;
use crate::body::{Body, full};
use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt;
use hyper::body::Body as _;

/// The fields that a client of this version expects.
#[derive(Clone, Copy)]
pub(crate) struct Fields(pub(crate) Version);

/// A change of one field, in each object at the path `object`, then `below`.
struct Edit {
    object: &'static str,
    below: &'static str,
    field: &'static str,
    rule: Rule,
}

impl Fields {
    fn needs(self, rule: Rule) -> bool {
        // Starling 0.1.0 and 0.2.0 ended at 1.50. Their programs take the newest version if they negotiate or name none.
        let version = self.0.min(Version::OF_0_2);
        match rule {
            Rule::Added(minor) => self.0 < Version(1, minor),
            Rule::Removed(minor) => Version(1, minor) <= version && version < Version::OF_0_2,
            Rule::Before(minor, _) => version < Version(1, minor),
        }
    }

    fn edits(self, route: &str) -> Vec<Edit> {
        let mut edits = Vec::new();
        for &(object, rows) in history::of_route(route) {
            for &(below, fields, rule) in rows.iter().filter(|row| self.needs(row.2)) {
                edits.extend(fields.split_whitespace().map(|field| Edit {
                    object,
                    below,
                    field,
                    rule,
                }));
            }
        }
        edits
    }

    /// Edits the response of the route with this name. A stream must have one JSON document in each chunk.
    pub(crate) async fn apply(
        self,
        route: &str,
        response: Response<Body>,
    ) -> Result<Response<Body>, ApiError> {
        let edits = self.edits(route);
        if edits.is_empty() {
            return Ok(response);
        }
        let (parts, body) = response.into_parts();
        let body = if body.size_hint().exact().is_some() {
            let whole = body.collect().await;
            let whole = whole.map_err(|error| ApiError::internal(error.to_string()))?;
            full(edited(whole.to_bytes(), &edits))
        } else {
            body.map_frame(move |frame| frame.map_data(|chunk| edited(chunk, &edits)))
                .boxed_unsync()
        };
        Ok(Response::from_parts(parts, body))
    }
}

fn edited(chunk: Bytes, edits: &[Edit]) -> Bytes {
    let text = std::str::from_utf8(&chunk).unwrap_or_default();
    // A long list, such as that of tasks, seldom has the field at all, and is then not parsed.
    let needed = Vec::from_iter(edits.iter().filter(|edit| match edit.rule {
        Rule::Before(..) => true,
        _ => text.contains(edit.field),
    }));
    let Some(start) = text.find(['{', '[']).filter(|_| !needed.is_empty()) else {
        return chunk;
    };
    let end = text.trim_end().len();
    let mut document = Node::Text(&text[start..end]);
    for edit in needed {
        let path = format!("{}.{}", edit.object, edit.below);
        document.each(path.trim_matches('.'), &mut |members| edit.apply(members));
    }
    let mut out = String::with_capacity(text.len());
    out.push_str(&text[..start]);
    document.write(&mut out);
    out.push_str(&text[end..]);
    out.into()
}

impl Edit {
    fn apply(&self, members: &mut Members<'_>) {
        match self.rule {
            Rule::Added(_) | Rule::Removed(_) => members.retain(|(name, _)| name != self.field),
            Rule::Before(..) if members.iter().any(|(name, _)| name == self.field) => {}
            Rule::Before(_, former) => {
                let value = match former {
                    Former::Json(text) => Some(Node::Text(text)),
                    Former::CopyOf(path) => document::copy(members, path),
                };
                members.extend(value.map(|value| (self.field.to_owned(), value)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(prefix: &str) -> Fields {
        Fields(crate::version::split(&format!("{prefix}/info")).unwrap().0)
    }

    fn answer(route: &str, prefix: &str, json: &'static str) -> String {
        let edits = fields(prefix).edits(route);
        String::from_utf8(edited(json.into(), &edits).into()).unwrap()
    }

    #[test]
    fn programs_of_earlier_releases_keep_their_fields() {
        let image = r#"{"Parent":"","ContainerConfig":{}}"#;
        for (prefix, expected) in [
            ("", image),
            ("/v1.49", r#"{"Parent":""}"#),
            ("/v1.50", image),
            ("/v1.51", image),
            ("/v1.52", image),
        ] {
            assert_eq!(answer("image.inspect", prefix, image), expected);
        }
    }

    #[test]
    fn all_but_the_edited_fields_stays_as_it_was() {
        let list = r#"[{"Z":1.50,"Health":{"Status":"none"},"Labels":{"Health":"é\n"},"\"":null},{"HostConfig":null}]"#;
        assert_eq!(
            answer("container.list", "/v1.41", list),
            r#"[{"Z":1.50,"Labels":{"Health":"é\n"},"\"":null},{"HostConfig":null}]"#
        );
        let record = "{\"os_type\":\"linux\",\"a\":{\"os_type\":1}}\n";
        assert_eq!(
            answer("container.stats", "/v1.51", record),
            "{\"a\":{\"os_type\":1}}\n"
        );
    }

    #[test]
    fn former_fields_are_derived() {
        let usage = r#"{"Images":[{"Size":7}],"Containers":null,"BuildCache":[{"Parents":["a"]},{"Parents":[]}]}"#;
        assert_eq!(
            answer("system.disk_usage", "/v1.41", usage),
            r#"{"Images":[{"Size":7,"VirtualSize":7}],"Containers":null,"BuildCache":[{"Parent":"a"},{"Parent":""}]}"#
        );
        assert_eq!(answer("system.disk_usage", "/v1.44", usage), usage);
    }

    #[test]
    fn lists_and_streams_of_the_newest_version_are_not_edited() {
        for route in "container.list container.inspect container.stats service.list task.list image.list system.events".split(' ') {
            assert!(fields("").edits(route).is_empty(), "{route}");
        }
    }
}
