//! The commit and the message of a stack's revision, and the swarm's name, as clients and managers check and show them.

/// The label of a swarm that has its name.
pub const SWARM_NAME_LABEL: &str = "starling.name";
/// The characters of a swarm's name, so that a notification's title fits a phone's screen.
const MAX_NAME_CHARS: usize = 32;
/// The characters of a message: the longest usual subject of a commit, twice.
pub const MAX_MESSAGE_CHARS: usize = 150;
/// The digits of a commit in a repository with SHA-256.
const MAX_COMMIT_DIGITS: usize = 64;

/// Checks a commit and a message. Each may be empty.
///
/// # Errors
/// Says what is wrong.
pub fn check(commit: &str, message: &str) -> Result<(), String> {
    if commit.len() > MAX_COMMIT_DIGITS || !commit.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Err(format!(
            "a commit has at most {MAX_COMMIT_DIGITS} hexadecimal digits"
        ));
    }
    if message.chars().count() > MAX_MESSAGE_CHARS || message.chars().any(char::is_control) {
        return Err(format!(
            "write the message as one line of at most {MAX_MESSAGE_CHARS} characters"
        ));
    }
    Ok(())
}

/// Both on one line, if there is either.
pub fn line(commit: &str, is_dirty: bool, message: &str) -> Option<String> {
    let dirty = if is_dirty { " (dirty)" } else { "" };
    match (commit, message) {
        ("", "") => None,
        ("", _) => Some(format!("message: {message}")),
        (_, "") => Some(format!("commit {commit:.12}{dirty}")),
        _ => Some(format!("commit {commit:.12}{dirty}: {message}")),
    }
}

/// Accepts a name that is safe in a header and in a chat. The empty one stands for none.
///
/// # Errors
/// Says what is allowed.
pub fn swarm_name(text: &str) -> Result<String, String> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_');
    match text.len() <= MAX_NAME_CHARS && text.chars().all(is_plain) {
        true => Ok(text.into()),
        false => Err(format!(
            "use at most {MAX_NAME_CHARS} letters, digits, - and _"
        )),
    }
}
