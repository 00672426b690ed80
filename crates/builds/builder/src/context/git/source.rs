//! Parses a repository URL and what to check out: `URL#REF:DIRECTORY`, or `URL?branch=main&subdir=app`.

use reqwest::Url;

use crate::context::download::{shown, unescape};
use crate::error::{Error, Result};

/// Docker treats an address with this prefix as a repository, even without a scheme.
const SHORTHAND: &str = "github.com/";

/// What to check out.
#[derive(Default)]
pub(crate) struct GitSource {
    /// The remote's URL without secrets.
    pub(super) remote: String,
    /// The full URL, if the server uses HTTP.
    pub(super) http: Option<Url>,
    /// A branch, a tag, a full reference or a commit; empty for the server's default.
    pub(super) reference: String,
    pub(super) directory: String,
    /// The required prefix of the commit ID.
    pub(super) checksum: Option<String>,
    pub(super) keep_git_dir: bool,
    pub(super) submodules: bool,
}

impl GitSource {
    /// Whether a context's address refers to a git repository.
    pub(crate) fn is_git_url(text: &str) -> bool {
        let remote = text.split(['#', '?']).next().unwrap_or_default();
        match remote.split_once("://") {
            Some(("http" | "https", _)) => remote.ends_with(".git"),
            Some((scheme, _)) => matches!(scheme, "git" | "ssh"),
            None => remote.starts_with(SHORTHAND) || is_like_scp(remote),
        }
    }

    pub(crate) fn parse(text: &str, checksum: Option<String>, keep_git_dir: bool) -> Result<Self> {
        let source = Self {
            checksum,
            keep_git_dir,
            submodules: true,
            ..Self::default()
        };
        source
            .read(text)
            .map_err(|why| Error::invalid(format!("invalid git address: {why}")))
    }

    fn read(mut self, text: &str) -> Result<Self, String> {
        let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (remote, query) = text.split_once('?').unwrap_or((text, ""));
        let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        (self.reference, self.directory) = (decoded(reference), decoded(directory));
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            self.option(key, decoded(value))?;
        }
        // Git would interpret these as an option or a refspec.
        if self.reference.starts_with(['-', '+'])
            || self
                .reference
                .contains(|c: char| c.is_control() || " :*?[\\^~".contains(c))
        {
            return Err(format!(
                "{:?} is not a valid branch, tag or commit",
                self.reference
            ));
        }
        if let Some(checksum) = &mut self.checksum {
            checksum.make_ascii_lowercase();
            if checksum.is_empty() || !checksum.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return Err(format!(
                    "the checksum {checksum:?} is not a prefix of a commit ID"
                ));
            }
        }
        if is_like_scp(remote) {
            self.remote = remote.to_owned();
            return Ok(self);
        }
        let scheme = if remote.starts_with(SHORTHAND) {
            "https://"
        } else {
            ""
        };
        let url = Url::parse(&format!("{scheme}{remote}")).map_err(|why| why.to_string())?;
        match url.scheme() {
            "http" | "https" => (self.remote, self.http) = (shown(&url), Some(url)),
            "git" | "ssh" if url.password().is_none() => self.remote = url.into(),
            "git" | "ssh" => {
                return Err(
                    "a password works with https only; for SSH build with --ssh default".into(),
                );
            }
            other => {
                return Err(format!(
                    "{other} is not supported: use https, http, ssh or git"
                ));
            }
        }
        Ok(self)
    }

    fn option(&mut self, key: &str, value: String) -> Result<(), String> {
        let flag = || match value.as_str() {
            "" | "1" | "true" => Ok(true),
            "0" | "false" => Ok(false),
            _ => Err(format!("invalid {key} value: {value:?}")),
        };
        let (field, prefix) = match key {
            "keep-git-dir" => return flag().map(|flag| self.keep_git_dir = flag),
            "submodules" => return flag().map(|flag| self.submodules = flag),
            "ref" => (&mut self.reference, ""),
            "branch" => (&mut self.reference, "refs/heads/"),
            "tag" => (&mut self.reference, "refs/tags/"),
            "subdir" => (&mut self.directory, ""),
            "checksum" | "commit" => (self.checksum.get_or_insert_default(), ""),
            _ => return Err(format!("unexpected query {key:?}")),
        };
        if value.is_empty() {
            return Err(format!("query {key:?} has no value"));
        }
        let value = format!("{prefix}{}", value.strip_prefix(prefix).unwrap_or(&value));
        if !field.is_empty() && *field != value {
            return Err(format!("{key} conflicts: {field:?} vs {value:?}"));
        }
        *field = value;
        Ok(())
    }
}

fn decoded(text: &str) -> String {
    String::from_utf8_lossy(&unescape(text)).into_owned()
}

/// `git@host:path`
fn is_like_scp(remote: &str) -> bool {
    let plain = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_alphanumeric())
            && word
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let login = remote
        .split_once(':')
        .and_then(|(login, _)| login.split_once('@'));
    login.is_some_and(|(user, host)| plain(user) && plain(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_or_refused() {
        for (text, want) in [
            (
                "https://me:secret@a.test/r.git#v1:app/x",
                "https://a.test/r.git|v1|app/x",
            ),
            ("git@a.test:me/r.git#:app", "git@a.test:me/r.git||app"),
            (
                "ssh://git@a.test:2222/r#pull/4/head",
                "ssh://git@a.test:2222/r|pull/4/head|",
            ),
            (
                "git://a.test/r?branch=a%2Fb&subdir=x",
                "git://a.test/r|refs/heads/a/b|x",
            ),
            ("git://a.test/r?tag=a#b", "tag conflicts"),
            ("git://a.test/r?depth=1", "unexpected query \"depth\""),
            ("git://a.test/r?commit=xyz", "not a prefix of a commit"),
            ("git://a.test/r#--all", "is not a valid branch"),
            ("file:///srv/r.git", "file is not supported"),
            ("ext::true", "ext is not supported"),
            ("-v@a.test:r", "invalid git address"),
        ] {
            let got = match GitSource::parse(text, None, false) {
                Ok(source) => format!(
                    "{}|{}|{}",
                    source.remote, source.reference, source.directory
                ),
                Err(error) => error.message,
            };
            assert!(got.contains(want), "{text}: {got}");
        }
        assert!(GitSource::is_git_url("http://a.test/r.git#main"));
        assert!(!GitSource::is_git_url("http://a.test/r.tar?from=r.git"));
    }
}
