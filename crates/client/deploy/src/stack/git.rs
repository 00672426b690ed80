//! Asks Git about the project's repository. An error of Git is never an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use compose::stack::protect::Repository;
use notation::path::absolute;

/// The mode of a submodule in the index.
const SUBMODULE: &str = "160000";
/// The IDs of the empty blob, with SHA-1 and with SHA-256.
const EMPTY: [&str; 2] = [
    "e69de29bb2d1d6434b8b29ae775ad8c2e48c5391",
    "473a0f4c3be8a93681a267e3b1e9a7dcda1185436fe141f7749120a303721813",
];
/// The characters of Git's error that a message repeats.
const MAX_ERROR_CHARS: usize = 400;

/// Git, without the hooks and locks that a query does not need.
pub(super) fn command(directory: &str) -> Command {
    let mut git = Command::new("git");
    git.args([
        "--no-optional-locks",
        "-c",
        "core.fsmonitor=false",
        "-C",
        directory,
    ]);
    // In a hook, such variables name another repository or index. Only those of the configuration apply everywhere.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("GIT_") && !text.starts_with("GIT_CONFIG") && text != "GIT_EXEC_PATH" {
            git.env_remove(&name);
        }
    }
    git.stdin(Stdio::null());
    git
}

/// With `input`, the exit code 1 means that Git has found nothing.
pub(super) fn output(directory: &str, arguments: &[&str], input: &str) -> Result<Vec<u8>, String> {
    let failed = |why: &str| {
        let why = Vec::from_iter(why.split_whitespace()).join(" ");
        let why = String::from_iter(why.chars().take(MAX_ERROR_CHARS));
        format!("Git cannot tell which files it tracks in {directory}: {why}")
    };
    let mut git = command(directory);
    git.args(arguments).stdin(Stdio::piped());
    let started = git.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child =
        started.map_err(|err| failed(&format!("install it, because it does not start: {err}")))?;
    let stdin = child.stdin.take();
    let output = std::thread::scope(|scope| {
        // If Git stops reading, its exit code says why.
        scope.spawn(|| stdin.map(|mut it| it.write_all(input.as_bytes())));
        child.wait_with_output()
    });
    let output = output.map_err(|err| failed(&err.to_string()))?;
    if !(output.status.success() || (output.status.code() == Some(1) && !input.is_empty())) {
        return Err(failed(&String::from_utf8_lossy(&output.stderr)));
    }
    Ok(output.stdout)
}

/// What the last commit has for a tracked file.
pub(super) fn committed(path: &str) -> Result<Vec<u8>, String> {
    let (directory, name) = path.rsplit_once('/').unwrap_or_default();
    output(
        &format!("{directory}/"),
        &["cat-file", "blob", &format!("HEAD:./{name}")],
        "",
    )
}

/// The entries that Git prints.
pub(super) fn ask(directory: &str, arguments: &[&str], input: &str) -> Result<Vec<String>, String> {
    let listed = output(directory, arguments, input)?;
    let listed = String::from_utf8_lossy(&listed);
    Ok(listed.split_terminator('\0').map(str::to_owned).collect())
}

fn has_repository(directory: &Path) -> Result<bool, String> {
    let path = directory.join(".git");
    match std::fs::symlink_metadata(&path) {
        Err(err) if matches!(err.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(false)
        }
        Err(err) => Err(format!("cannot read {}: {err}", path.display())),
        Ok(_) => Ok(true),
    }
}

/// The repository that has `directory`, which is real. A repository of the application inside of it does not count.
pub(super) fn repository(directory: &str) -> Result<Option<Repository>, String> {
    let mut found = None;
    for outer in Path::new(directory).ancestors() {
        if has_repository(outer)? {
            found = Some(outer.to_string_lossy().into_owned());
            break;
        }
    }
    let Some(root) = found else {
        return Ok(None);
    };
    let mut open = vec![root.clone()];
    let mut all = Repository {
        root,
        ..Repository::default()
    };
    while let Some(root) = open.pop() {
        for entry in ask(&root, &["ls-files", "-z", "--stage"], "")? {
            let (state, path) = entry.split_once('\t').unwrap_or_default();
            let path = absolute(&root, path);
            if !state.starts_with(SUBMODULE) {
                let is_empty = state.split(' ').any(|it| EMPTY.contains(&it));
                all.empty.extend(is_empty.then(|| path.clone()));
                all.files.insert(path);
            } else if has_repository(Path::new(&path))? {
                open.push(path);
            } else {
                all.unfetched.insert(path);
            }
        }
    }
    // A repository around the project, as of a home directory, may ignore all of it.
    let is_tracked = all
        .files
        .iter()
        .any(|it| Path::new(it).starts_with(directory));
    Ok(is_tracked.then_some(all))
}

/// Those of `paths` that the repository or a submodule ignores.
pub(super) fn ignored(
    repository: &Repository,
    paths: &[String],
) -> Result<BTreeSet<String>, String> {
    let mut inputs = BTreeMap::<&Path, String>::new();
    for path in paths {
        let around = Path::new(path).ancestors().skip(1);
        for outer in around.filter(|it| it.starts_with(&repository.root)) {
            let start = format!("{}/", outer.display());
            let next = repository.files.range(start.clone()..).next();
            if has_repository(outer)? && next.is_some_and(|it| it.starts_with(&start)) {
                *inputs.entry(outer).or_default() += &format!("{path}\0");
                break;
            }
        }
    }
    let mut all = BTreeSet::new();
    for (root, input) in inputs {
        let arguments = ["check-ignore", "--no-index", "--stdin", "-z"];
        all.extend(ask(&root.to_string_lossy(), &arguments, &input)?);
    }
    Ok(all)
}
