//! Docker's filters for records.

use std::time::SystemTime;

use regex::RegexBuilder;

use super::time;
use crate::{Error, Record, RecordKind, Result};

/// The bytes of all terms. It allows a list of 100 IDs.
const MAX_BYTES: usize = 4 << 10;
/// The bytes of the compiled expressions of all terms. `\w` takes about 50 KiB.
const MAX_COMPILED_BYTES: usize = 16 << 20;

type Test = Box<dyn Fn(&Record) -> bool>;

/// Conditions that must all hold.
pub(super) struct Filter(Vec<Test>);

impl Filter {
    /// See [`crate::Prune::filters`]; `now` is in nanoseconds since 1970.
    pub(super) fn parse(texts: &[String], now: i64) -> Result<Self> {
        if texts.iter().map(String::len).sum::<usize>() > MAX_BYTES {
            return Err(Error::invalid(format!(
                "invalid filter: the filters are longer than {MAX_BYTES} bytes in all"
            )));
        }
        let terms = texts
            .iter()
            .flat_map(|text| text.split(','))
            .filter(|term| !term.is_empty());
        let share = MAX_COMPILED_BYTES / terms.clone().count().max(1);
        let tests = terms.map(|term| {
            test(term, now, share)
                .map_err(|why| Error::invalid(format!("invalid filter '{term}': {why}")))
        });
        tests.collect::<Result<_>>().map(Self)
    }

    pub(super) fn passes(&self, record: &Record) -> bool {
        self.0.iter().all(|test| test(record))
    }
}

fn test(term: &str, now: i64, compiled_bytes: usize) -> Result<Test, String> {
    let (key, rest) = term.split_at(term.find(['=', '!', '~']).unwrap_or(term.len()));
    let split = |operator| Some((operator, rest.strip_prefix(operator)?));
    let (operator, value) = match ["==", "!=", "~=", "="].into_iter().find_map(split) {
        Some((operator, value)) => (operator, value.trim_matches('"')),
        None if rest.is_empty() => ("=", ""),
        None => return Err("expected KEY=VALUE".into()),
    };
    let field: fn(&Record) -> String = match key {
        "until" | "unused-for" => {
            let until = point(value, now)?;
            return Ok(Box::new(move |record| record.last_used <= until));
        }
        "id" => |record| record.id.clone(),
        "parent" | "parents" => |record| record.parent.clone().unwrap_or_default(),
        "type" => |record| record.kind.as_str().to_owned(),
        "description" => |record| record.description.clone(),
        "inuse" => |record| record.in_use.to_string(),
        "shared" => |record| record.shared.to_string(),
        "private" => |record| (!record.shared).to_string(),
        "mutable" => |record| (record.kind != RecordKind::Step).to_string(),
        "immutable" => |record| (record.kind == RecordKind::Step).to_string(),
        _ => return Err("valid keys are until, id, parent, type, description, inuse, shared, private, mutable and immutable".into()),
    };
    let value = if value.is_empty() { "true" } else { value }.to_owned();
    // Listings show only a prefix of the ID.
    if operator == "~=" || (key == "id" && operator != "!=") {
        let start = if operator == "~=" { "" } else { "^" };
        let pattern = RegexBuilder::new(&format!("{start}{value}"))
            .size_limit(compiled_bytes)
            .build();
        let pattern = pattern.map_err(|error| error.to_string())?;
        return Ok(Box::new(move |record| pattern.is_match(&field(record))));
    }
    let equal = operator != "!=";
    Ok(Box::new(move |record| (field(record) == value) == equal))
}

fn point(text: &str, now: i64) -> Result<SystemTime, String> {
    let (seconds, nanos) = notation::time::point(text, now)?;
    Ok(time(
        seconds
            .saturating_mul(1_000_000_000)
            .saturating_add(nanos.into()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_terms_must_hold() {
        const HOUR: i64 = 3_600_000_000_000;
        let record = Record {
            id: "abc123".into(),
            kind: RecordKind::Step,
            parent: None,
            description: "[2/3] RUN make".into(),
            size: 1,
            in_use: false,
            shared: true,
            created: time(0),
            last_used: time(8 * HOUR),
            uses: 1,
        };
        let passes = |text: &str| {
            Filter::parse(&[text.into()], 10 * HOUR)
                .map(|filter| filter.passes(&record))
                .ok()
        };
        for text in [
            "",
            "id=abc",
            "type==regular,shared",
            "until=1h",
            "description~=RUN.*ke",
            "type!=source.local",
            "inuse=false",
        ] {
            assert_eq!(passes(text), Some(true), "{text}");
        }
        for text in [
            "id=123",
            "type=regular,private",
            "until=3h",
            "description=make",
            "mutable",
        ] {
            assert_eq!(passes(text), Some(false), "{text}");
        }
        for text in ["label=a", "until=soon", "id~=(", "id!a"] {
            assert_eq!(passes(text), None, "{text}");
        }
    }

    #[test]
    fn the_terms_share_their_limits() {
        let parses = |term: &str, count| Filter::parse(&vec![term.to_owned(); count], 0).is_ok();
        assert!(parses(r"id~=\w{9}", 2) && !parses(r"id~=\w{9}", 400));
        assert!(parses("inuse", 100) && !parses("inuse", 1000));
    }
}
