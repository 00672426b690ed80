//! The labels that services refer to in constraints and preferences.

use model::Node;
use model::task::Placement;
use std::collections::BTreeSet;

/// A node label or an engine label.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LabelKey {
    is_engine_label: bool,
    name: String,
}

const NODE: &str = "node.labels.";
const ENGINE: &str = "engine.labels.";

impl LabelKey {
    /// The label that a constraint with this key refers to.
    pub(crate) fn from_constraint(key: &str) -> Option<LabelKey> {
        let (is_engine_label, name) = match key.strip_prefix(NODE) {
            Some(name) => (false, name),
            None => (true, key.strip_prefix(ENGINE)?),
        };
        Some(LabelKey {
            is_engine_label,
            name: name.into(),
        })
    }

    /// The label that a preference spreads over. As in Docker, preferences for anything else are ignored.
    pub(crate) fn from_preference(text: &str) -> Option<LabelKey> {
        let strip_prefix_ignore_case = |prefix: &str| {
            let head = text.get(..prefix.len())?;
            head.eq_ignore_ascii_case(prefix)
                .then(|| &text[prefix.len()..])
        };
        let (is_engine_label, name) = match strip_prefix_ignore_case(NODE) {
            Some(name) => (false, name),
            None => (true, strip_prefix_ignore_case(ENGINE)?),
        };
        (!name.is_empty()).then(|| LabelKey {
            is_engine_label,
            name: name.into(),
        })
    }

    /// The labels that `placement` spreads over, outermost first. A repeated label divides nothing further.
    pub(crate) fn spread_keys(placement: Option<&Placement>) -> Vec<LabelKey> {
        let preferences = placement.map_or(&[][..], |p| &p.preferences);
        let labels = preferences.iter();
        let mut seen = BTreeSet::new();
        labels
            .filter_map(|p| LabelKey::from_preference(p))
            .filter(|label| seen.insert(label.clone()))
            .collect()
    }

    /// The value on `node`, or an empty string if the label is missing.
    pub(crate) fn value<'n>(&self, node: &'n Node) -> &'n str {
        let labels = if self.is_engine_label {
            node.description.as_ref().map(|d| &d.engine_labels)
        } else {
            Some(&node.spec.labels)
        };
        labels
            .and_then(|l| l.get(&self.name))
            .map_or("", String::as_str)
    }
}

/// Appends a part to a composite key. A length prefix keeps the parts distinct, whatever they contain.
pub(crate) fn push_part(text: &mut String, part: &str) {
    // Writes the length in decimal, without allocating a string for it.
    let mut digits = [0; 20];
    let mut at = digits.len();
    let mut rest = part.len();
    while rest > 0 || at == digits.len() {
        at -= 1;
        digits[at] = (rest % 10) as u8;
        rest /= 10;
    }
    text.extend(digits[at..].iter().map(|digit| char::from(b'0' + digit)));
    text.push(':');
    text.push_str(part);
}

#[cfg(test)]
mod tests {
    use super::push_part;

    #[test]
    fn parts_are_length_prefixed() {
        let mut text = String::new();
        let long = "x".repeat(120);
        for part in ["", "1:a", "b", &long] {
            push_part(&mut text, part);
        }
        assert_eq!(text, format!("0:3:1:a1:b120:{long}"));
    }
}
