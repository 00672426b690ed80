//! Reads the YAML of a CDI file. Scalars stay text, because only the field knows whether `0` is a name or a number.

use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The maximum nesting. CDI's deepest value is at level 7.
const MAX_DEPTH: usize = 32;
/// The maximum bytes that aliases may repeat, which keeps nested aliases from filling the memory.
const MAX_REPEATED: usize = 1 << 20;

/// Returns the first document.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    // The collections that have begun: their anchor and their items, or their keys and values in turn.
    let mut open: Vec<(usize, Vec<Value>)> = Vec::new();
    let mut anchors = BTreeMap::<usize, Value>::new();
    let mut repeated = 0;
    for event in Parser::new_from_str(text) {
        let (event, _) = event.map_err(|error| error.to_string())?;
        let (anchor, value) = match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                if open.len() == MAX_DEPTH {
                    return Err("it is nested too deeply".into());
                }
                open.push((anchor, Vec::new()));
                continue;
            }
            Event::SequenceEnd => {
                let (anchor, items) = open.pop().unwrap_or_default();
                (anchor, Value::Array(items))
            }
            Event::MappingEnd => {
                let (anchor, items) = open.pop().unwrap_or_default();
                (anchor, mapping(items)?)
            }
            Event::Scalar(text, style, anchor, _) => match (style, &*text) {
                (ScalarStyle::Plain, "" | "~" | "null") => (anchor, Value::Null),
                (_, text) => (anchor, Value::from(text)),
            },
            Event::Alias(anchor) => {
                let value = anchors.get(&anchor).cloned().unwrap_or_default();
                repeated += value.to_string().len();
                if repeated > MAX_REPEATED {
                    return Err("its aliases repeat too much".into());
                }
                (0, value)
            }
            _ => continue,
        };
        if anchor != 0 {
            anchors.insert(anchor, value.clone());
        }
        match open.last_mut() {
            Some((_, items)) => items.push(value),
            None => return Ok(value),
        }
    }
    Ok(Value::Null)
}

fn mapping(items: Vec<Value>) -> Result<Value, String> {
    let (mut map, mut items) = (Map::new(), items.into_iter());
    while let (Some(key), Some(value)) = (items.next(), items.next()) {
        let key = key.as_str().ok_or("a key is not text")?;
        if map.insert(key.into(), value).is_some() {
            return Err(format!("the key {key} is given twice"));
        }
    }
    Ok(Value::Object(map))
}
