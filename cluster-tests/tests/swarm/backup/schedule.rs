//! The stored schedule with keys of age, to a directory and to SeaweedFS; a file with a passphrase.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, Story, eventually};
use serde_json::{Value, json};
use test_support::{DEADLINE, not_checked};

use super::{Files, has, warnings};

const SCHEDULE: &str = "/swarm/backup/schedule";
pub(crate) const ACCESS_KEY: &str = "backup-access";
pub(crate) const SECRET_KEY: &str = "backup-secret";
const SECOND: i64 = 1_000_000_000;
const OUTDATED: &str = "an outdated schedule";
const FOREIGN: &str = "starling-other-20200101T000000Z.age";

fn names(dir: &str) -> Result<BTreeSet<String>> {
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    Ok(fs::read_dir(dir)?.flatten().map(name).collect())
}

fn last_file(host: &Host) -> Result<String> {
    let status = host.api().get(SCHEDULE)?;
    let file = status["LastRun"]["File"].as_str();
    Ok(file.with_context(|| status.to_string())?.to_owned())
}

/// Stores a schedule with keys of age, as the client of 0.7.0 does, and waits for its first backup. `changed` has the
/// fields that differ from the defaults.
pub(super) fn set_with_age(
    host: &Host,
    files: &Files,
    destination: &str,
    changed: Value,
) -> Result<()> {
    let mut schedule = json!({
        "Every": 12 * 3600 * SECOND, "Keep": 2, "Recipients": [files.recipient], "Destination": destination,
    });
    for (key, value) in changed.as_object().into_iter().flatten() {
        schedule[key] = value.clone();
    }
    host.api().post(SCHEDULE, &schedule)?;
    eventually("the first backup", DEADLINE, || {
        let run = &host.api().get(SCHEDULE)?["LastRun"];
        ensure!(
            run["File"].as_str().is_some_and(|it| !it.is_empty()),
            "{run}"
        );
        Ok(())
    })
}

/// The field of a schedule for the S3 server of [`server`].
fn in_bucket(files: &Files, endpoint: &str) -> Result<Value> {
    Ok(json!({"S3": {
        "Endpoint": endpoint, "Region": "us-east-1", "CACert": fs::read_to_string(files.path("cert"))?,
        "AccessKey": ACCESS_KEY, "SecretKey": SECRET_KEY,
    }}))
}

/// Runs the schedule until it has written another file. Runs within one second share a name.
fn another_file(host: &Host) -> Result<String> {
    let before = last_file(host)?;
    eventually("another file", DEADLINE, || {
        host.cli_words("backup create", &[])?;
        let file = last_file(host)?;
        ensure!(file != before);
        Ok(file)
    })
}

#[test]
fn the_schedule_survives_the_leader_and_prunes_only_its_own() -> Result<()> {
    let story = Story::begin("schedule");
    let files = Files::new()?;
    let cluster = Cluster::builder().managers(3).workers(0).without_image();
    let cluster = cluster.start()?;
    let (host, dir) = (cluster.follower()?, files.path("backups"));
    let set = |host: &Host, changed| set_with_age(host, &files, &dir, changed);
    story.step("a passphrase from a file that Windows wrote", || {
        passphrase(host, &files)
    })?;
    story.step("a missing directory is refused", || {
        let refusal = set(host, json!({})).err().context("it was accepted")?;
        has(&format!("{refusal:#}"), "does not exist: create it")?;
        ensure!(host.api().get(SCHEDULE)?["Schedule"] == Value::Null);
        fs::create_dir(&dir)?;
        Ok(fs::write(format!("{dir}/{FOREIGN}"), "")?)
    })?;
    let leader = cluster.leader()?;
    let host = cluster.managers().find(|it| it.name() != leader.name());
    let host = host.context("a follower")?;
    story.step("the next leader makes the backup that is due", || {
        set(host, json!({"Every": 5 * SECOND}))?;
        host.docker_words("swarm update --task-history-limit 3", &[])?;
        leader.kill_daemon()?;
        let first = last_file(host)?;
        let second = eventually("the second backup", DEADLINE, || {
            let file = last_file(host)?;
            let run = &host.api().get(SCHEDULE)?["LastRun"];
            ensure!(file != first && run["Host"] != leader.name(), "{run}");
            Ok(file)
        })?;
        let inspect = files.open(&format!("backups/{second}"));
        host.cli_words(&format!("backup verify {inspect}"), &[])?;
        set(host, json!({}))?;
        let kept = [last_file(host)?, another_file(host)?, FOREIGN.into()];
        ensure!(names(&dir)? == kept.into(), "{:?}", names(&dir));
        Ok(())
    })?;
    story.step("a failure is visible until it is repaired", || {
        fs::remove_dir_all(&dir)?;
        has(&host.cli_refuses("backup create", &[])?, &dir)?;
        let warning = "the scheduled backup failed";
        has(&warnings(host)?, warning)?;
        fs::create_dir(&dir)?;
        host.cli_words("backup create", &[])?;
        ensure!(!warnings(host)?.contains(warning));
        Ok(())
    })?;
    story.step("it is a problem until `backup set` replaces it", || {
        has(&warnings(host)?, OUTDATED)?;
        let (before, new, passphrase) = (names(&dir)?, files.path("new"), files.path("long"));
        fs::create_dir(&new)?;
        fs::write(&passphrase, "correct horse battery staple")?;
        let said = host.cli_words("backup set --passphrase-file", &[&passphrase, &new])?;
        has(&said, &format!("Its files stay in {dir}"))?;
        ensure!(!warnings(host)?.contains(OUTDATED) && names(&dir)? == before);
        host.cli_words("backup rm", &[])?;
        ensure!(host.api().get(SCHEDULE)?["Schedule"] == Value::Null);
        Ok(())
    })?;
    cluster.take_down()
}

fn passphrase(host: &Host, files: &Files) -> Result<()> {
    let (windows, unix, file) = (
        files.path("windows"),
        files.path("unix"),
        files.path("once"),
    );
    fs::write(&windows, "\u{feff}open sesame\r\n")?;
    fs::write(&unix, "open sesame")?;
    host.cli_words("backup create --passphrase-file", &[&windows, "-o", &file])?;
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);
    ensure!(host.api().get(SCHEDULE)?["LastGood"].is_string());
    let inspect = "--host unix:///nonexistent backup verify --passphrase-file";
    has(&host.cli_words(inspect, &[&unix, &file])?, "is intact")?;
    fs::write(&unix, "open barley")?;
    let refusal = host.cli_refuses(inspect, &[&unix, &file])?;
    has(&refusal, "the passphrase is wrong")
}

#[test]
fn scheduled_backups_go_to_seaweedfs() -> Result<()> {
    let Ok(weed) = std::env::var("STARLING_WEED") else {
        not_checked(
            "seaweedfs",
            "STARLING_WEED does not name the program weed of SeaweedFS",
        );
        return Ok(());
    };
    let story = Story::begin("s3");
    let files = Files::new()?;
    let cluster = Cluster::builder().managers(1).workers(0).without_image();
    let cluster = cluster.start()?;
    let host = cluster.host("m1");
    let command = server(&weed, &files, "127.0.0.1")?;
    let server = host.run("weed", &command)?;
    let shell = |line: &str| {
        let script =
            format!("echo '{line}' | timeout 10 {weed} -logtostderr shell -master=127.0.0.1:9333");
        let output = host.exec(&["sh", "-c", &script])?;
        anyhow::Ok(String::from_utf8(output.stdout)?)
    };
    let settings = in_bucket(&files, "https://127.0.0.1:8333")?;
    let set = |settings: Value| set_with_age(host, &files, "s3://backups/a/b", settings);
    let credentials = |secret: &str| {
        let text = format!("aws_access_key_id={ACCESS_KEY}\naws_secret_access_key={secret}\n");
        fs::write(files.path("credentials"), text)
    };
    let ca = ["--s3-ca", &files.path("cert")];
    story.step("the first backup is stored over TLS", || {
        eventually("SeaweedFS takes a backup", 2 * DEADLINE, || {
            ensure!(server.runs(), "{}", server.output());
            shell("s3.bucket.create -name backups")?;
            set(settings.clone())
        })
    })?;
    story.step("older ones are pruned", || {
        let first = last_file(host)?;
        let kept = [another_file(host)?, another_file(host)?];
        let listed = shell("fs.ls /buckets/backups/a/b")?;
        let words = listed.split_whitespace();
        let listed: Vec<_> = words.filter(|it| it.starts_with("starling-")).collect();
        ensure!(listed == kept, "{listed:?} after {first}");
        Ok(())
    })?;
    story.step("wrong settings are refused, and no key is shown", || {
        let refusal = |key: &str, value: &str| {
            let mut wrong = settings.clone();
            wrong["S3"][key] = value.into();
            let refusal = set(wrong).err().context("it was accepted")?;
            anyhow::Ok(format!("{refusal:#}"))
        };
        let mut shown = refusal("CACert", "")?;
        has(&shown, "cannot write s3://backups/a/b/")?;
        shown += &refusal("SecretKey", "wrong")?;
        has(&shown, "SignatureDoesNotMatch")?;
        for path in [SCHEDULE, "/swarm", "/info"] {
            shown += &host.api().get(path)?.to_string();
        }
        shown += &host.logs();
        ensure!(!shown.contains(ACCESS_KEY) && !shown.contains(SECRET_KEY));
        another_file(host)
    })?;
    story.step("one passphrase restores a swarm with autolock", || {
        let (windows, unix) = (files.path("windows"), files.path("unix"));
        fs::write(&windows, "\u{feff}correct horse battery staple\r\n")?;
        credentials(SECRET_KEY)?;
        let bucket = format!(
            "s3://backups/both --s3-endpoint https://127.0.0.1:8333 {} --s3-credentials-file {} --passphrase-file",
            ca.join(" "),
            files.path("credentials")
        );
        let set = format!("backup set {bucket}");
        // The client reads the bucket, which only the host reaches.
        let restore = |passphrase: &str| {
            let (binary, address) = (host.binary()?, host.address());
            let line = format!("exec {} swarm restore --advertise-addr {address} {bucket} {passphrase} 2>&1", binary.display());
            anyhow::Ok(String::from_utf8(host.exec(&["sh", "-c", &line])?.stdout)?)
        };
        has(&restore(&windows)?, "has no backup of a swarm's state")?;
        host.cli_words("swarm update --autolock", &[])?;
        let key = host.cli_words("swarm unlock-key -q", &[])?;
        host.cli_words(&set, &[&windows])?;
        host.cli_words("swarm leave --force", &[])?;
        fs::write(&unix, "wrong horse battery staple")?;
        has(&restore(&unix)?, "the passphrase is wrong")?;
        fs::write(&unix, "correct horse battery staple \n")?;
        let said = restore(&unix)?;
        ensure!(said.contains("Autolock is on") && !said.contains("replace those"), "{said}");
        ensure!(host.cli_words("swarm unlock-key -q", &[])? == key);
        host.cli_words("backup create", &[])?;
        has(&host.cli_words("backup rm", &[])?, "are no longer saved")?;
        ensure!(host.api().get(SCHEDULE)?["Schedule"] == Value::Null);
        Ok(())
    })?;
    drop(server);
    cluster.take_down()
}

/// Writes the files of an S3 server at a host's address `ip`, and returns its command. The server gets its own
/// `/tmp`, where it puts sockets with fixed names. It stores its first large file only 15 s after its start.
/// After a minute, its own log takes seven volumes, so it has seven more for the bucket.
pub(crate) fn server(weed: &str, files: &Files, ip: &str) -> Result<Vec<String>> {
    let tls = rcgen::generate_simple_self_signed([ip.to_owned()])?;
    fs::write(files.path("cert"), tls.cert.pem())?;
    fs::write(files.path("tls-key"), tls.signing_key.serialize_pem())?;
    let identities = json!({"identities": [{
        "name": "backup",
        "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
        "actions": ["Read", "Write", "List"],
    }]});
    fs::write(files.path("s3.json"), identities.to_string())?;
    let dir = files.dir.path().display();
    let line = format!(
        "exec 3<{weed} && mount -t tmpfs tmpfs /tmp && exec /proc/self/fd/3 \
         server -volume.max=14 -ip={ip} -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=16 \
         -dir={dir} -s3 -s3.port.iceberg=0 \
         -s3.config={dir}/s3.json -s3.cert.file={dir}/cert -s3.key.file={dir}/tls-key"
    );
    Ok(["unshare", "--mount", "sh", "-c", &line]
        .map(Into::into)
        .into())
}
