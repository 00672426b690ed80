//! Builds the tests, finds out which guards each one meets, and runs one with a mutant.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::guards::Mutant;
use crate::switch;

/// A test without a mutant that takes longer hangs. The gate has the same limit.
const TEST_LIMIT: Duration = Duration::from_secs(480);
/// With a mutant, a test hangs once it takes this many times as long as without, and [`MARGIN`].
const SLOWDOWN: u32 = 5;
const MARGIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(5);

/// The tests of a package whose names begin with one of the prefixes, or all if there is none.
pub(crate) struct Suite {
    pub(crate) package: String,
    pub(crate) prefixes: Vec<String>,
}

pub(crate) struct Test {
    pub(crate) package: String,
    pub(crate) name: String,
    program: PathBuf,
    directory: PathBuf,
}

/// What a test does without a mutant.
pub(crate) struct Baseline {
    pub(crate) duration: Duration,
    seen: BTreeSet<(u64, bool)>,
}

impl Baseline {
    /// Whether the mutant changes anything in this test.
    pub(crate) fn is_affected_by(&self, mutant: &Mutant) -> bool {
        self.seen.contains(&(mutant.guard, !mutant.value))
    }
}

/// Builds the suites in `tree`, with the daemon that tests on hosts run, and lists their tests.
pub(crate) fn build(tree: &Path, suites: &[Suite]) -> Result<Vec<Test>> {
    let cargo = |arguments: &str| {
        let mut cargo = Command::new("cargo");
        cargo.current_dir(tree).stderr(Stdio::inherit());
        // These two select the features of the whole workspace.
        cargo.args("build --locked -p starling -p test-support".split(' '));
        cargo.args(suites.iter().flat_map(|it| ["-p", &it.package]));
        let output = cargo.args(arguments.split(' ')).output()?;
        ensure!(
            output.status.success(),
            "the mutated source does not compile"
        );
        Ok(String::from_utf8(output.stdout)?)
    };
    let mut tests = Vec::new();
    for line in cargo(
        "--bin starling --bin starling-hosts --tests --message-format json-render-diagnostics",
    )?
    .lines()
    {
        let artifact: Value = serde_json::from_str(line)?;
        let (Some(program), Some(manifest)) = (
            artifact["executable"].as_str(),
            artifact["manifest_path"].as_str(),
        ) else {
            continue;
        };
        let directory = Path::new(manifest)
            .parent()
            .context("a manifest has no directory")?;
        let suite = suites.iter().find(|it| directory.ends_with(&it.package));
        let Some(suite) = suite.filter(|_| artifact["profile"]["test"] == true) else {
            continue;
        };
        let list = |more: &[&str]| -> Result<BTreeSet<String>> {
            let output = Command::new(program).arg("--list").args(more).output()?;
            let names = String::from_utf8(output.stdout)?;
            Ok(names
                .lines()
                .filter_map(|it| Some(it.strip_suffix(": test")?.into()))
                .collect())
        };
        let is_wanted = |name: &&String| {
            suite.prefixes.is_empty() || suite.prefixes.iter().any(|it| name.starts_with(it))
        };
        let (all, ignored) = (list(&[])?, list(&["--ignored"])?);
        tests.extend(all.difference(&ignored).filter(is_wanted).map(|name| Test {
            package: suite.package.clone(),
            name: name.clone(),
            program: program.into(),
            directory: directory.into(),
        }));
    }
    Ok(tests)
}

impl Test {
    fn passes(&self, variable: &str, value: &str, limit: Duration) -> Result<bool> {
        let mut command = Command::new(&self.program);
        command.args(["--exact", &self.name]).env(variable, value);
        command
            .current_dir(&self.directory)
            .env("CARGO_MANIFEST_DIR", &self.directory);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        // It stays in our process group, which `scripts/slow` ends with all that tests have left behind.
        let (mut child, began) = (command.spawn()?, Instant::now());
        while began.elapsed() < limit {
            if let Some(status) = child.try_wait()? {
                return Ok(status.success());
            }
            std::thread::sleep(POLL);
        }
        child.kill()?;
        child.wait()?;
        Ok(false)
    }

    /// Runs it without a mutant, unless `cache` has the result for this build. Returns `None` if it fails.
    pub(crate) fn baseline(&self, cache: &Path) -> Result<Option<Baseline>> {
        let mut key = DefaultHasher::new();
        (
            &self.program,
            &self.name,
            fs::metadata(&self.program)?.modified()?,
        )
            .hash(&mut key);
        let seen = cache.join(key.finish().to_string());
        let millis = seen.with_extension("ms");
        if !fs::exists(&millis)? {
            fs::write(&seen, "")?;
            // Some processes of a test are not root.
            fs::set_permissions(&seen, fs::Permissions::from_mode(0o666))?;
            let began = Instant::now();
            if !self.passes(switch::SEEN, &seen.to_string_lossy(), TEST_LIMIT)? {
                return Ok(None);
            }
            fs::write(&millis, began.elapsed().as_millis().to_string())?;
        }
        Ok(Some(Baseline {
            duration: Duration::from_millis(fs::read_to_string(millis)?.parse()?),
            seen: fs::read_to_string(seen)?
                .lines()
                .filter_map(switch::parse)
                .collect(),
        }))
    }

    /// Whether it fails twice with the mutant. Once could be the fault of a busy machine.
    pub(crate) fn catches(&self, mutant: &Mutant, baseline: &Baseline) -> Result<bool> {
        let forced = format!("{} {}", mutant.guard, mutant.value);
        let limit = baseline.duration * SLOWDOWN + MARGIN;
        let passes = || self.passes(switch::FORCED, &forced, limit);
        Ok(!passes()? && !passes()?)
    }
}
