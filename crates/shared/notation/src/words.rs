//! Splits a command line into words as a shell does, without expansions or operators, and quotes words for a shell.

/// Quotes a word for a shell, unless that is needless. A leading `~` is quoted too.
pub fn quote(word: &str) -> String {
    match shell_words::quote(word) {
        // The library knows only POSIX's special characters. Bash and zsh also expand braces and their history.
        bare if bare == word && word.contains(['{', '!']) => format!("'{word}'"),
        quoted => quoted.into_owned(),
    }
}

/// Splits `text` into words. Quotes and backslashes preserve whitespace, and `#` starts a comment.
pub fn split(text: &str) -> Result<Vec<String>, String> {
    words(text, true)
}

/// Like [`split`], for the arguments of a Dockerfile instruction, where `#` is an ordinary character.
pub fn split_arguments(text: &str) -> Result<Vec<String>, String> {
    words(text, false)
}

fn words(text: &str, comments: bool) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('\'') => break,
                        Some(c) => word.push(c),
                        None => return Err("EOF found when expecting closing quote".to_owned()),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('"') => break,
                        Some('\\') => {
                            word.push(chars.next().ok_or("EOF found after escape character")?)
                        }
                        Some(c) => word.push(c),
                        None => return Err("EOF found when expecting closing quote".to_owned()),
                    }
                }
            }
            '\\' => word
                .get_or_insert_default()
                .push(chars.next().ok_or("EOF found after escape character")?),
            '#' if comments && word.is_none() => {
                chars.by_ref().find(|c| *c == '\n');
            }
            c if c.is_ascii_whitespace() => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}

/// The words split from one string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Words(pub Vec<String>);

/// Like [`split`], for use as a flag's value parser.
pub fn split_all(text: &str) -> Result<Words, String> {
    split(text).map(Words)
}

#[cfg(test)]
mod tests {
    use super::{quote, split};

    #[test]
    fn only_special_words_are_quoted() {
        for plain in ["./a-b_c.d", "ssh://me@old:22", "é"] {
            assert_eq!(quote(plain), plain);
        }
        for special in ["", "a b", "$(a)", "~/a", "a=b", "{a,b}", "a!b", "a\nb", "*"] {
            assert_eq!(quote(special), format!("'{special}'"));
        }
        assert_eq!(quote("it's!"), r"'it'\''s!'");
    }

    #[test]
    fn words() {
        let check = |text: &str, words: &[&str]| assert_eq!(split(text).unwrap(), words, "{text}");
        check("sh -c 'sleep 1; exit'", &["sh", "-c", "sleep 1; exit"]);
        check(r#"a "b \" c" d\ e"#, &["a", "b \" c", "d e"]);
        check("  a   b # c\nd", &["a", "b", "d"]);
        check("'' x''y", &["", "xy"]);
        check("", &[]);
        assert!(split("'a").is_err() && split("\"a").is_err() && split("a\\").is_err());
    }
}
