//! COPY and ADD.

use super::stage::Planner;
use crate::checks::Rule;
use crate::expand::Mode;
use crate::syntax::heredoc;
use crate::{Chmod, CopyFiles, Input, Op, Patterns, Source, path};

fn is_http(text: &str) -> bool {
    text.starts_with("http://") || text.starts_with("https://")
}

fn is_git(text: &str) -> bool {
    if is_http(text) {
        return text
            .split(['#', '?'])
            .next()
            .is_some_and(|url| url.ends_with(".git"));
    }
    let plain = |word: &str| {
        !word.is_empty()
            && word
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let login = text
        .split_once(':')
        .and_then(|(login, _)| login.split_once('@'));
    text.starts_with("git://")
        || text.starts_with("ssh://")
        || login.is_some_and(|(user, host)| plain(user) && plain(host))
}

impl Planner<'_> {
    fn flag(&self, name: &'static str) -> Result<Option<String>, String> {
        Ok(
            Some(self.word(self.at.flags.get(name).unwrap_or_default())?)
                .filter(|value| !value.is_empty()),
        )
    }

    pub(super) fn copy(
        &mut self,
        add: bool,
        sources: &[String],
        dest: &str,
    ) -> Result<String, String> {
        let flags = &self.at.flags;
        let (chown, chmod, checksum) = (
            self.flag("chown")?,
            self.flag("chmod")?,
            self.flag("checksum")?,
        );
        let dest = self.path(dest)?;
        // User and group names are resolved in the parent's files, so such a layer does depend on the parent.
        let names = chown
            .iter()
            .flat_map(|owner| owner.split(':'))
            .any(|id| id.parse::<u32>().is_err());
        let mut copy = CopyFiles {
            from: flags
                .get("from")
                .map_or(Ok(Input::Context), |name| self.input(name))?,
            sources: Vec::new(),
            dest: self.absolute(&dest)?,
            chmod: chmod.as_deref().map(Chmod::parse).transpose()?,
            link: flags.switch("link") == Some(true) && chmod.is_none() && !names,
            parents: flags.switch("parents") == Some(true),
            exclude: flags.all("exclude").map(str::to_owned).collect(),
            chown,
            add,
        };
        Patterns::new(&copy.exclude)?;
        if copy.dest != "/" && matches!(dest.rsplit('/').next(), Some("" | "." | "..")) {
            copy.dest.push('/');
        }
        let mut history_text = Vec::from_iter(copy.parents.then(|| "--parents".to_owned()));
        history_text.extend(copy.chown.iter().map(|owner| format!("--chown={owner}")));
        history_text.extend(chmod.map(|mode| format!("--chmod={mode}")));
        let heredocs = &self.at.heredocs;
        for word in sources
            .iter()
            .filter(|word| heredocs.is_empty() || heredoc(word).is_none())
        {
            let text = self.path(word)?;
            copy.sources
                .push(self.source(&copy, &text, checksum.clone())?);
            history_text.push(text);
        }
        for doc in heredocs {
            let text = if doc.expand {
                self.expand(&doc.text(), Mode::Heredoc)?
            } else {
                doc.text()
            };
            copy.sources.push(Source::Text {
                name: doc.file_name()?.into(),
                text,
            });
            history_text.push(format!("<<{}", doc.name));
        }
        history_text.push(dest);
        match (checksum, &copy.sources[..]) {
            (Some(sum), [Source::Url { .. }]) if !notation::reference::is_digest(&sum) => {
                return Err(format!(
                    "invalid checksum digest format: write {sum:?} as sha256: and 64 hex digits"
                ));
            }
            (None, _) | (_, [Source::Url { .. } | Source::Git { .. }]) => {}
            (_, [_]) => return Err("checksum requires HTTP(S) or Git sources".into()),
            _ => return Err("checksum can't be specified for multiple sources".into()),
        }
        if !copy
            .sources
            .iter()
            .any(|source| matches!(source, Source::Path { .. }))
        {
            copy.from = Input::Scratch;
        }
        self.step(
            self.title(&self.state.variables, Mode::Word),
            Op::Copy(copy),
        )?;
        Ok(history_text.join(" "))
    }

    fn path(&self, word: &str) -> Result<String, String> {
        self.word(word).map_err(|why| {
            if notation::reason::released::is_unclosed_quote(&why) {
                why + r#": write paths with spaces as ["a b", "/c"]"#
            } else {
                why
            }
        })
    }

    fn source(
        &mut self,
        copy: &CopyFiles,
        text: &str,
        checksum: Option<String>,
    ) -> Result<Source, String> {
        let unpack = self.at.flags.switch("unpack");
        match (is_git(text), is_http(text), copy.add) {
            (true, _, true) => {
                return Ok(Source::Git {
                    url: text.into(),
                    checksum,
                    keep_git_dir: self.at.flags.switch("keep-git-dir") == Some(true),
                });
            }
            (_, true, true) => {
                return Ok(Source::Url {
                    url: text.into(),
                    checksum,
                    unpack: unpack.unwrap_or(false),
                });
            }
            (true, ..) => return Err("source can't be a git ref for COPY: use ADD".into()),
            (_, true, _) => return Err("source can't be a URL for COPY: use ADD".into()),
            _ => {}
        }
        let path = match text.split_once("/./").filter(|_| copy.parents) {
            Some((dropped, kept)) => format!(
                "{}/.{}",
                path::absolute("/", dropped).trim_end_matches('/'),
                path::absolute("/", kept)
            ),
            None => path::absolute("/", text),
        };
        self.want(&copy.from, &path);
        let relative = path::clean(&format!(".{path}"));
        let ignore = &self.build.options.ignore;
        // A wildcard may match an exception though its text does not.
        let certain = || {
            !crate::Wildcard::is_in(&relative)
                || !ignore.texts().iter().any(|text| text.starts_with('!'))
        };
        if copy.from == Input::Context && ignore.may_skip(&relative) && certain() {
            self.warn(
                Rule::CopyIgnoredFile,
                format!(
                    "Attempting to {} file {relative:?} that is excluded by .dockerignore",
                    if copy.add { "Add" } else { "Copy" }
                ),
            );
        }
        Ok(Source::Path {
            path,
            unpack: unpack.unwrap_or(copy.add),
        })
    }
}
