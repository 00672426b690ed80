//! Rotates the unlock key, the join tokens and the CA during the faults, and unlocks managers as an operator would.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::hosts::{Api, Host, eventually};
use cluster_tests::random::Random;
use serde_json::{Value, json};
use test_support::DEADLINE;

use crate::run::{Run, lock, shell};

/// Where each daemon looks for the unlock key. Every host has a `/run` of its own.
pub(crate) const KEY_FILE: &str = "/run/unlock-key";
/// Between two rotations: each pass of faults meets several.
const PAUSE: Duration = Duration::from_secs(2);
/// A stopped manager must not delay the next rotation until its fault is over.
const REQUEST_LIMIT: Duration = Duration::from_secs(3);
/// Far below the defaults, so that faults meet snapshots, and a manager that was away needs one.
const SNAPSHOT_INTERVAL: u64 = 1000;
const ENTRIES_FOR_SLOW_FOLLOWERS: u64 = 100;

const UNLOCK_KEY: &str = "unlock key rotations";
const TOKENS: &str = "join token rotations";
const CA: &str = "completed CA rotations";
pub(crate) const REQUIRED: [&str; 3] = [UNLOCK_KEY, TOKENS, CA];

/// Turns autolock on and makes snapshots frequent.
pub(crate) fn prepare(run: &Run, api: &Api) -> Result<()> {
    let mut swarm = api.get("/swarm")?;
    let spec = &mut swarm["Spec"];
    spec["EncryptionConfig"]["AutoLockManagers"] = true.into();
    spec["Raft"]["SnapshotInterval"] = SNAPSHOT_INTERVAL.into();
    spec["Raft"]["LogEntriesForSlowFollowers"] = ENTRIES_FOR_SLOW_FOLLOWERS.into();
    update(api, &swarm, "")?;
    read_unlock_key(run, api).map(drop)
}

fn update(api: &Api, swarm: &Value, flags: &str) -> Result<()> {
    let path = format!("/swarm/update?version={}{flags}", swarm["Version"]["Index"]);
    api.post(&path, &swarm["Spec"]).map(drop)
}

fn read_unlock_key(run: &Run, api: &Api) -> Result<String> {
    let response = api.get("/swarm/unlockkey")?;
    let key = response["UnlockKey"]
        .as_str()
        .context("no unlock key")?
        .to_owned();
    let mut keys = lock(&run.unlock_keys);
    if !keys.contains(&key) {
        keys.push(key.clone());
    }
    Ok(key)
}

/// The values that a secret has had.
#[derive(Default)]
struct Values {
    seen: Vec<String>,
    /// Whether a rotation of the last value was acknowledged.
    replaced: bool,
}

impl Values {
    /// Returns whether the value has changed. Fails if it is one that was replaced.
    fn observe(&mut self, value: String) -> Result<bool> {
        if !self.replaced && self.seen.last() == Some(&value) {
            return Ok(false);
        }
        ensure!(
            !self.seen.contains(&value),
            "a replaced value is in use again"
        );
        self.seen.push(value);
        self.replaced = false;
        Ok(self.seen.len() > 1)
    }
}

/// Rotates until the run ends. A rotation counts when its result is read.
pub(crate) fn rotate(run: &Run, mut random: Random) -> Result<()> {
    let mut secrets: BTreeMap<&str, Values> = BTreeMap::new();
    while run.pause(PAUSE * run.pace.slow_operator) {
        let api = run.any_manager(&mut random).api().within(REQUEST_LIMIT);
        let kind = *random.pick(&REQUIRED);
        // The key is read after the version that the rotation requires, so no key is replaced before it is known.
        let read = api.get("/swarm");
        let read = read.and_then(|swarm| Ok((swarm, read_unlock_key(run, &api)?)));
        let Ok((mut swarm, key)) = read else {
            continue;
        };
        let root = swarm["TLSInfo"]["TrustRoot"].to_string();
        for (kind, value) in [
            (UNLOCK_KEY, key),
            (TOKENS, swarm["JoinTokens"].to_string()),
            (CA, root),
        ] {
            let values = secrets.entry(kind).or_default();
            // A CA rotation replaces the tokens too, so other changes count only if they were acknowledged.
            let counts = values.replaced || kind == CA;
            if values.observe(value).context(kind)? && counts {
                run.count(kind);
            }
        }
        let flags = match kind {
            UNLOCK_KEY => "&rotateManagerUnlockKey=true",
            TOKENS => "&rotateWorkerToken=true&rotateManagerToken=true",
            _ if swarm["RootRotationInProgress"] == true => continue,
            _ => {
                let forced = &mut swarm["Spec"]["CAConfig"]["ForceRotate"];
                *forced = (forced.as_u64().unwrap_or(0) + 1).into();
                ""
            }
        };
        // The root changes only at the end of its rotation.
        if update(&api, &swarm, flags).is_ok() && kind != CA {
            secrets.entry(kind).or_default().replaced = true;
        }
    }
    Ok(())
}

/// After the faults: waits until the last CA rotation has reached every node, and hands out the last unlock key.
pub(crate) fn settle(run: &Run) -> Result<()> {
    eventually("the last CA rotation ends", DEADLINE, || {
        let api = run.cluster.leader_now()?.api();
        read_unlock_key(run, &api)?;
        let swarm = api.get("/swarm")?;
        ensure!(swarm["RootRotationInProgress"] != true, "it is in progress");
        for (name, node) in run.cluster.nodes()? {
            let has_root = node["Description"]["TLSInfo"] == swarm["TLSInfo"];
            ensure!(has_root, "{name} has another root or issuer");
        }
        Ok(())
    })?;
    run.cluster
        .managers()
        .try_for_each(|host| provide_key(run, host))
}

/// Puts the latest known key into the host's key file.
pub(crate) fn provide_key(run: &Run, host: &Host) -> Result<()> {
    let keys = lock(&run.unlock_keys).clone();
    let key = keys.last().context("no unlock key is known")?;
    // Through a file, because the arguments of a process are public.
    let mut file = tempfile::NamedTempFile::new_in(host.dir())?;
    std::io::Write::write_all(&mut file, key.as_bytes())?;
    let copy = format!(
        "cp '{}' {KEY_FILE}.new; mv {KEY_FILE}.new {KEY_FILE}",
        file.path().display()
    );
    shell(host, &copy).map(drop)
}

/// Unlocks a manager that the key in its file did not unlock, because it was down during a rotation.
pub(crate) fn unlock(run: &Run, host: &Host) -> Result<()> {
    let api = host.api();
    let is_locked = || anyhow::Ok(api.get("/info")?["Swarm"]["LocalNodeState"] == "locked");
    if !is_locked()? {
        return Ok(());
    }
    for other in run.cluster.managers() {
        // A locked manager cannot answer, and one answer is enough.
        if read_unlock_key(run, &other.api().within(REQUEST_LIMIT)).is_ok() {
            break;
        }
    }
    let keys = lock(&run.unlock_keys).clone();
    for key in keys.iter().rev() {
        if api
            .post("/swarm/unlock", &json!({"UnlockKey": key}))
            .is_ok()
        {
            run.count("managers unlocked by hand");
            return Ok(());
        }
    }
    if is_locked()? {
        bail!("none of the {} keys unlocks {}", keys.len(), host.name());
    }
    Ok(())
}
