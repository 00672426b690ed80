//! The templates for a file of variables, such as `.env.example`. A fresh checkout gets its `.env` by copying one.

use super::files::{Checkout, inside};
use super::git;
use crate::paths::parent;
use crate::{Texts, variables_of};
use api_types::stack_record::UNTRACKED;
use notation::mounts::MAX_ARCHIVE_BYTES;

/// The name of a template has `env` and one of these.
const WORDS: [&str; 5] = ["example", "sample", "template", "dist", "default"];

/// The templates beside the file at `path`, each with its absolute path and its variables. One that cannot be read has none.
pub(super) fn beside(checkout: &dyn Checkout, path: &str) -> Vec<(String, Texts)> {
    let directory = parent(path);
    let is_template = |name: &String| {
        let name = name.to_lowercase();
        name.contains("env") && WORDS.iter().any(|it| name.contains(it))
    };
    let read = |template: String| {
        let bytes = checkout.content(&template, MAX_ARCHIVE_BYTES).ok()?;
        let values = variables_of(&template, &notation::text::decode(&bytes).ok()?)
            .ok()?
            .0;
        Some((template, values))
    };
    let names = checkout.names(&directory).unwrap_or_default().into_iter();
    let paths = names.filter(is_template).map(|it| inside(&directory, &it));
    let tracked = paths.filter(|it| it != path && git::origin(checkout, it, None) != UNTRACKED);
    tracked.filter_map(read).collect()
}
