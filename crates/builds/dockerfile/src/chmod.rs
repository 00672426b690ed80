//! `--chmod`: an octal number, or a symbolic mode as in chmod(1).

/// All bits that a mode can set.
const ALL: u32 = 0o7777;

/// A validated mode change.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Chmod(String);

impl Chmod {
    /// Parses `755` or `u=rwX,go-w`.
    pub fn parse(text: &str) -> Result<Self, String> {
        change(text, 0, false).map(|_| Self(text.into())).ok_or_else(|| {
            format!("invalid chmod parameter: '{text}'. it should be octal string and between 0 and 07777, or like u=rwX,go=rX")
        })
    }

    /// Returns the new permission bits for a file with `mode`.
    pub fn apply(&self, mode: u32, directory: bool) -> u32 {
        change(&self.0, mode & ALL, directory).unwrap_or(mode & ALL)
    }
}

fn change(text: &str, mut mode: u32, directory: bool) -> Option<u32> {
    const SIGNS: [char; 3] = ['+', '-', '='];
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return u32::from_str_radix(text, 8)
            .ok()
            .filter(|mode| *mode <= ALL);
    }
    let searchable = directory || mode & 0o111 != 0;
    for clause in text.split(',') {
        let mut parts = clause.split(SIGNS);
        let who = parts.next().filter(|who| *who != clause)?;
        let mut mask = if who.is_empty() { ALL } else { 0 };
        for letter in who.chars() {
            mask |= match letter {
                'u' => 0o4700,
                'g' => 0o2070,
                'o' => 0o1007,
                'a' => ALL,
                _ => return None,
            };
        }
        for (sign, letters) in clause.matches(SIGNS).zip(parts) {
            let mut bits = 0;
            for letter in letters.chars() {
                bits |= mask
                    & match letter {
                        'r' => 0o444,
                        'w' => 0o222,
                        'x' => 0o111,
                        'X' => 0o111 * u32::from(searchable),
                        's' => 0o6000,
                        't' => 0o1000,
                        'u' => ((mode >> 6) & 7) * 0o111,
                        'g' => ((mode >> 3) & 7) * 0o111,
                        'o' => (mode & 7) * 0o111,
                        _ => return None,
                    };
            }
            mode = match sign {
                "+" => mode | bits,
                "-" => mode & !bits,
                _ => (mode & !mask) | bits,
            };
        }
    }
    Some(mode)
}
