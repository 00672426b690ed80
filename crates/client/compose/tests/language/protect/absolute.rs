//! `--absolute-volumes`.

use super::{Swarm, has, service};

const ON: &str = "--protect --absolute-volumes";

#[test]
fn each_absolute_directory_of_data_gets_a_volume_and_the_rest_stays() {
    let mut swarm = Swarm::with(&[]);
    let kept = "/var/run/docker.sock:/sock, /etc/localtime:/t, '/mnt/films:/films:ro', /nfs:/nfs";
    let all = format!(
        "db: {{image: i, volumes: [/srv/app:/app, {kept}], deploy: {{labels: {{starling.mounts.shared: /nfs}}}}}}, {}",
        service("web", "'/srv/app/up:/up:ro', /opt/logs:/logs")
    );
    has(
        &swarm.deploy(&all, "--protect").unwrap_err(),
        "`--absolute-volumes`",
    );
    has(
        &swarm.deploy(&all, "--absolute-volumes").unwrap_err(),
        "needs --protect",
    );
    swarm.deploy(&all, ON).unwrap();
    has(&swarm.said, "the volume of /srv/app starts empty");
    let expected = [
        "/app app_dir..srv.app",
        "/sock /var/run/docker.sock",
        "/t /etc/localtime",
        "/films /mnt/films",
        "/nfs /nfs",
    ];
    assert_eq!(swarm.mounts("db"), expected);
    assert_eq!(
        swarm.mounts("web"),
        ["/up app_dir..srv.app/up", "/logs app_dir..opt.logs"]
    );
    let before = swarm.facts.deployed.clone();
    swarm.deploy(&all, "").unwrap();
    assert_eq!(swarm.facts.deployed, before);
    assert!(!swarm.said.contains("starts empty"), "{}", swarm.said);
}

#[test]
fn the_option_is_remembered_and_its_volumes_outlast_it() {
    let (mut swarm, db) = (Swarm::with(&[]), service("db", "/srv/db:/db"));
    swarm.deploy(&db, ON).unwrap();
    let two = format!("{db}, {}", service("web", "/srv/web:/web"));
    swarm.deploy(&two, "").unwrap();
    swarm.deploy(&two, "--absolute-volumes=false").unwrap();
    assert_eq!(swarm.mounts("web"), ["/web app_dir..srv.web"]);
    let three = format!("{two}, {}", service("new", "/srv/new:/new"));
    has(
        &swarm.deploy(&three, "").unwrap_err(),
        "/srv/new: each host would have its own files",
    );
}

#[test]
fn a_file_neither_becomes_a_directory_nor_is_uploaded_unasked() {
    for (volumes, file) in [
        ("/srv/app.yml:/config", "/srv/app.yml"),
        ("/srv/settings:/app.yml", "/srv/settings"),
        ("/srv/db.sqlite3:/db", "/srv/db.sqlite3"),
        ("/srv/.htpasswd:/users", "/srv/.htpasswd"),
        ("/usr/bin/docker:/docker", "/usr/bin/docker"),
        ("/ann/keys:/keys", "/ann/keys"),
        ("/srv:/data, /srv/app.yml:/config", "/srv/app.yml"),
        ("/srv:/data, '/srv/app.yml:/config:ro'", "/srv/app.yml"),
    ] {
        let (mut swarm, web) = (Swarm::with(&[]), service("web", volumes));
        swarm.disk.files.insert("/ann/keys".into(), "1".into());
        let refusal = swarm.deploy(&web, ON).unwrap_err();
        has(&refusal, &format!("`--upload {file}`"));
        swarm.disk.files.insert(file.into(), "1".into());
        for flags in [&format!("{ON} --upload={file}"), ""] {
            swarm.deploy(&web, flags).unwrap();
            has(swarm.mounts("web").last().unwrap(), " [=1]");
        }
    }
    let (mut swarm, web) = (Swarm::with(&[]), service("web", "/srv/a.org:/www"));
    has(&swarm.deploy(&web, ON).unwrap_err(), "`--empty /srv/a.org`");
    for flags in [&format!("{ON} --empty=/srv/a.org"), ""] {
        swarm.deploy(&web, flags).unwrap();
        has(&swarm.mounts("web")[0], "/www app_dir.");
    }
}

#[test]
fn the_option_accepts_no_loss() {
    let (mut swarm, db) = (Swarm::with(&[]), service("db", "/srv/db:/db"));
    swarm.deploy(&db, "").unwrap();
    has(
        &swarm.deploy(&db, ON).unwrap_err(),
        "not the data in /srv/db of its host",
    );
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(&db, ON).unwrap();
    let moved = swarm.deploy(&service("db", "/opt/db:/db"), "");
    has(
        &moved.unwrap_err(),
        "not the data in volume app_dir..srv.db",
    );
}
