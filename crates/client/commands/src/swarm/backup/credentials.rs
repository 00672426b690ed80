//! Reads `--s3-credentials-file`: an environment file, or AWS's file with profiles. No error quotes a value.

use std::collections::BTreeSet;

pub(super) const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";

/// A line `KEY=VALUE`.
struct Setting<'a> {
    line: usize,
    /// The name of its profile. It is empty for a line before the first `[PROFILE]`.
    profile: &'a str,
    key: &'a str,
    /// The value, still with any quotes and comment.
    text: &'a str,
}

/// The settings of the profile with the keys, and those outside profiles.
pub(super) struct Profile<'a>(Vec<Setting<'a>>);

impl<'a> Profile<'a> {
    /// Reads the settings of the profile that has the keys. If several have keys, it takes `wanted` or else `default`, as
    /// AWS's tools do.
    pub(super) fn of(text: &'a str, wanted: Option<&str>) -> Result<Profile<'a>, String> {
        let (mut profile, mut settings) = ("", Vec::new());
        for (line, text) in (1..).zip(text.lines().map(str::trim)) {
            if let Some((name, _)) = text.strip_prefix('[').and_then(|it| it.split_once(']')) {
                profile = without_word(name.trim(), "profile");
            } else if let Some((key, text)) = text.split_once('=') {
                // A comment needs no handling: its key begins with `#` or `;`, and so matches no name.
                let key = without_word(key.trim(), "export");
                settings.push(Setting {
                    line,
                    profile,
                    key,
                    text,
                });
            }
        }
        let keys = (settings.iter()).filter(|it| it.key.eq_ignore_ascii_case(ACCESS_KEY));
        let names = Vec::from_iter(BTreeSet::from_iter(keys.map(|it| it.profile)));
        let chosen = match (&names[..], wanted.unwrap_or("default")) {
            ([] | [""], wanted) => wanted,
            ([only], _) => *only,
            (_, wanted) if names.contains(&wanted) => wanted,
            _ => {
                return Err(format!(
                    "has keys in the profiles {}: choose one with AWS_PROFILE",
                    names.join(", ")
                ));
            }
        };
        settings.retain(|it| it.profile.is_empty() || it.profile == chosen);
        Ok(Profile(settings))
    }

    pub(super) fn get(&self, name: &str) -> Result<Option<String>, String> {
        let mut all = self.0.iter().filter(|it| it.key.eq_ignore_ascii_case(name));
        let Some(Setting { line, text, .. }) = all.next() else {
            return Ok(None);
        };
        if let Some(second) = all.next() {
            return Err(format!(
                "has {name} in the lines {line} and {}: keep one",
                second.line
            ));
        }
        match value(text) {
            Some(value) => Ok(Some(value.to_owned())),
            None => Err(format!(
                "has a stray quote in line {line}: write {name}=\"VALUE\""
            )),
        }
    }
}

fn without_word<'a>(text: &'a str, word: &str) -> &'a str {
    match text.split_once(char::is_whitespace) {
        Some((first, rest)) if first == word => rest.trim(),
        _ => text,
    }
}

/// Removes quotes and a comment. Outside quotes, a comment begins after white space.
fn value(text: &str) -> Option<&str> {
    const COMMENT: [char; 2] = ['#', ';'];
    let trimmed = text.trim();
    if let Some(quote) = trimmed.chars().next().filter(|it| ['"', '\''].contains(it)) {
        let (value, rest) = trimmed[1..].split_once(quote)?;
        return (rest.is_empty() || rest.trim_start().starts_with(COMMENT)).then_some(value);
    }
    let mut signs = text.match_indices(COMMENT).map(|(at, _)| at);
    let end = signs.find(|at| text[..*at].ends_with(char::is_whitespace));
    // In `KEY = #a`, the single word `#a` is the value and not a comment, because a password may begin with that sign.
    let end =
        end.filter(|at| !text[..*at].trim().is_empty() || trimmed.contains(char::is_whitespace));
    Some(text[..end.unwrap_or(text.len())].trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, wanted: Option<&str>, name: &str) -> String {
        let value = Profile::of(text, wanted).and_then(|it| it.get(name));
        value.map_or_else(|why| why, Option::unwrap_or_default)
    }

    #[test]
    fn quotes_and_comments_are_no_part_of_a_value() {
        for (text, expected) in [
            ("[default]\r\nkey = a=\r\n", "a="),
            ("export\tKEY='a='", "a="),
            ("KEY=\"b\" # rotated", "b"),
            ("KEY=b\t; it's rotated", "b"),
            ("KEY='b #c';", "b #c"),
            ("KEY=b#c;d", "b#c;d"),
            ("KEY = #b", "#b"),
            ("KEY= # not yet", ""),
            ("# KEY=old\n;KEY=older\n# export KEY=oldest\nKEY=b", "b"),
            (
                "\nKEY=\"b",
                "has a stray quote in line 2: write KEY=\"VALUE\"",
            ),
            (
                "KEY='b'c",
                "has a stray quote in line 1: write KEY=\"VALUE\"",
            ),
            ("KEY=a\nKEY=b", "has KEY in the lines 1 and 2: keep one"),
        ] {
            assert_eq!(read(text, None, "KEY"), expected, "{text}");
        }
    }

    #[test]
    fn all_settings_come_from_one_profile() {
        let both = |text: &str, wanted| [ACCESS_KEY, "region"].map(|it| read(text, wanted, it));
        let one = "[a] # ours\naws_access_key_id=1\n[b]\nregion=far\n";
        assert_eq!(both(one, None), ["1", ""]);
        let two = format!("{one}[profile b]\naws_access_key_id=2\n");
        assert_eq!(both(&two, Some("b")), ["2", "far"]);
        for wanted in [None, Some("c")] {
            assert!(both(&two, wanted)[0].ends_with("profiles a, b: choose one with AWS_PROFILE"));
        }
        let three = format!("{two}[default]\naws_access_key_id=3");
        assert_eq!(both(&three, None), ["3", ""]);
    }
}
