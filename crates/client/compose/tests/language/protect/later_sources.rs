//! Later deploys of a protected stack: which variables are missing, and what the deploy says about them.

use super::has;
use super::story::check;
use super::swarm::Swarm;

const WEB: &str = r#"web: {image: i, environment: ["KEY=${KEY:-changeme}"]}"#;
const WORD: &str = "web: {image: i, secrets: [word]}";

fn deployed(files: &[&str], services: &str, flags: &str) -> Swarm {
    let mut swarm = Swarm::with(files);
    (swarm.deploy(services, &format!("--protect {flags}"))).unwrap();
    swarm
}

/// A service with optional `env_file`s, and more keys.
fn reader(name: &str, files: &[&str], keys: &str) -> String {
    let files = files
        .iter()
        .map(|it| format!("{{path: {it}, required: false}}"));
    let files = Vec::from_iter(files).join(", ");
    format!("{name}: {{image: i, env_file: [{files}], {keys}}}")
}

#[test]
fn a_variable_follows_its_env_file_only_to_a_new_and_missing_one_of_its_service() {
    let web = |files: &[&str]| reader("web", files, "");
    let (old, db) = (web(&["a.env"]), reader("db", &["new.env"], ""));
    let used = "environment: ['URL=${KEY:-x}']";
    let both = reader("web", &["a.env"], used);
    let (ignored, text) = ("!a.env=KEY=hunter2", reader("web", &[], used));
    check(
        [
            (ignored, &old, "", reader("www", &["new.env"], ""), true),
            (
                ignored,
                &format!("{old}, db: {{image: i}}"),
                "",
                db.clone(),
                false,
            ),
            (ignored, &old, "", format!("{}, {db}", web(&[])), false),
            (
                ignored,
                &old,
                "",
                reader("web", &["new.env"], "environment: [KEY=a]"),
                false,
            ),
            (ignored, &old, "!new.env=A=1", web(&["new.env"]), false),
            (
                ignored,
                &web(&["a.env", "b.env"]),
                "",
                web(&["b.env"]),
                false,
            ),
            (ignored, &both, ignored, both.clone(), false),
            (
                "a.env=KEY=hunter2",
                &old,
                "a.env=KEY=hunter2",
                text.clone(),
                false,
            ),
            ("!.env=KEY=hunter2", &text, "", web(&[".env"]), true),
            (
                "!.env=KEY=hunter2",
                &text,
                "!.env=KEY=hunter2",
                reader("web", &["new.env"], used),
                false,
            ),
        ],
        |(had, before, has, after, is_lost)| {
            let mut swarm = deployed(&[had, "!b.env=B=1"], before, "");
            swarm.check_out(&Vec::from_iter((!has.is_empty()).then_some(has)));
            let refusal = swarm.deploy(&after, "").err().unwrap_or_default();
            (refusal.contains("KEY is not set") != is_lost).then(|| format!("{after}: {refusal}"))
        },
    );
}

#[test]
fn no_other_service_gets_a_variable_with_a_new_env_file() {
    let own = |name, files: &[&str]| reader(name, files, "environment: [KEY=own]");
    let (web, db) = (
        reader("web", &["a.env"], ""),
        reader("db", &["new.env"], ""),
    );
    for (before, after) in [
        (format!("{web}, {}", own("db", &[])), db.clone()),
        (web, format!("{}, {db}", own("web", &["new.env"]))),
    ] {
        let mut swarm = deployed(&["!a.env=KEY=hunter2"], &before, "");
        swarm.check_out(&[]);
        swarm.deploy(&after, "--keep=.").unwrap();
        assert!(
            !format!("{:?}", swarm.spec("db")).contains("hunter2"),
            "{after}"
        );
    }
}

#[test]
fn a_renamed_service_keeps_the_variables_of_its_env_file() {
    let [web, www] = ["web", "www"].map(|it| reader(it, &["a.env"], ""));
    for clone in [&[][..], &["!a.env=KEY="], &["!a.env=A=1"]] {
        let mut swarm = deployed(&["!a.env=KEY=hunter2"], &web, "");
        swarm.check_out(clone);
        has(&swarm.deploy(&www, "").unwrap_err(), "`--keep ./a.env`");
        swarm.deploy(&www, "--keep=a.env").unwrap();
        has(&format!("{:?}", swarm.spec("www")), "KEY=hunter2");
    }
    // The value has moved to another file. A new service beside the first one has never had it.
    let moved = |name| reader(name, &["a.env", "b.env"], "");
    for after in [moved("www"), format!("{}, {www}", moved("web"))] {
        let mut swarm = deployed(&["!a.env=KEY=1"], &web, "");
        swarm.check_out(&["!a.env=", "!b.env=KEY=1"]);
        swarm.deploy(&after, "").unwrap();
    }
    // A service that stays is compared with itself, also while the first one goes.
    let own = reader("db", &["a.env"], "environment: [KEY=2]");
    let mut swarm = deployed(&["!a.env=KEY=1"], &format!("{web}, {own}"), "");
    swarm.check_out(&["!a.env="]);
    swarm.deploy(&own, "").unwrap();
}

#[test]
fn a_variable_that_an_env_file_has_lost_goes_to_no_second_one() {
    let mut swarm = deployed(&["!a.env=KEY=1"], &reader("web", &["a.env"], ""), "");
    swarm.check_out(&[]);
    let both = reader("web", &["a.env", "new.env"], "");
    swarm.deploy(&both, "--keep=a.env").unwrap();
    let variables = swarm.facts.swarm.record.unwrap().variables;
    assert_eq!(
        Vec::from_iter(variables.iter().map(|it| &it.file)),
        ["./a.env"]
    );
}

/// `files` are separated by spaces. `--env-file` names each one that is not in parentheses.
fn with_files(swarm: &mut Swarm, files: &str, services: &str) -> Result<(), String> {
    let all = Vec::from_iter(files.split(' ').map(|it| it.trim_matches(['(', ')'])));
    swarm.check_out(&all);
    let named = files.split(' ').filter(|it| !it.starts_with('('));
    let named = named.filter_map(|it| it.trim_start_matches(['?', '!']).split('=').next());
    let flags = Vec::from_iter(named.map(|it| format!("--env-file={it}")));
    swarm.deploy(services, &format!("--protect {}", flags.join(" ")))
}

#[test]
fn another_file_sets_a_value_only_in_place_of_a_temporary_one_or_after_a_commit() {
    let web = r#"web: {image: i, environment: ["KEY=${KEY:-changeme}", "B=${B:-}"]}"#;
    check(
        [
            ("a.env=KEY=1 b.env=", "a.env=KEY=1 b.env=KEY=2", false),
            ("a.env=KEY=1", "(?a.env=KEY=1)", true),
            ("!a.env=KEY=1", "(!a.env=KEY=1) !b.env=KEY=2", true),
            ("!a.env=KEY=1", "b.env=KEY=2", true),
            ("!b.env=KEY=2\nB=1 !a.env=KEY=1", "!b.env=KEY=2\nB=1", true),
        ],
        |(before, after, is_lost)| {
            let mut swarm = Swarm::with(&[]);
            with_files(&mut swarm, before, web).unwrap();
            swarm.forget_flags();
            let outcome = with_files(&mut swarm, after, web);
            (outcome.is_err() != is_lost).then(|| format!("{after}: {outcome:?}"))
        },
    );
}

#[test]
fn the_order_of_the_files_of_variables_does_not_concern_an_env_file() {
    let services = format!("{WEB}, db: {{image: i, env_file: b.env}}");
    let mut swarm = Swarm::with(&[]);
    with_files(&mut swarm, "a.env=KEY=1 b.env=KEY=2", &services).unwrap();
    let refusal = with_files(&mut swarm, "b.env=KEY=3 a.env=KEY=1", &services).unwrap_err();
    has(&refusal, "is not set as before (./a.env has another value)");
    assert_eq!(refusal.lines().count(), 1, "{refusal}");
}

#[test]
fn a_pipe_stands_in_for_an_earlier_pipe_but_not_for_the_environment() {
    let pipes = [
        ("/dev/fd/61", format!("services: {{{WEB}}}")),
        ("/dev/fd/62", "KEY=1".into()),
        ("/dev/fd/63", "KEY=2".into()),
    ];
    for is_from_environment in [false, true] {
        let mut swarm = Swarm::with(&[]);
        (swarm.disk.files).extend(pipes.clone().map(|it| (it.0.into(), it.1)));
        (swarm.environment).extend(is_from_environment.then(|| ("KEY".into(), "0".into())));
        (swarm.deploy(WEB, "--protect -c=/dev/fd/61 --env-file=/dev/fd/62")).unwrap();
        swarm.environment.remove("KEY");
        let outcome = swarm.deploy(WEB, "-c=/dev/fd/61 --env-file=/dev/fd/63");
        assert_eq!(outcome.is_err(), is_from_environment, "{outcome:?}");
    }
}

#[test]
fn a_value_changes_in_its_file_with_or_without_git() {
    let mut swarm = Swarm::with(&[".env=KEY=dev"]);
    for text in ["KEY=1", "KEY=2"] {
        swarm.edit(".env", text);
        swarm.deploy(WEB, "--protect").unwrap();
    }
    for (file, has_git) in [("!.env", [true, false]), (".env", [false, true])] {
        let mut swarm = Swarm::with(&[]);
        for (value, has_git) in has_git.into_iter().enumerate() {
            swarm.check_out(&[&format!("{file}=KEY={value}")]);
            swarm.disk.git.take_if(|_| !has_git);
            swarm.deploy(WEB, "--protect").unwrap();
        }
    }
}

#[test]
fn each_included_project_changes_its_value_in_its_own_file() {
    let project = |name: &str| {
        format!("{name}/compose.yaml={{services: {{{name}: {{image: i, command: 'a ${{KEY}}'}}}}}}")
    };
    let (p, q) = (project("p"), project("q"));
    let services = "other: {image: i}}, include: [p/compose.yaml, q/compose.yaml], x-end: {";
    let mut swarm = Swarm::with(&[]);
    for second in ["!q/.env=KEY=2", "!q/.env=KEY=3"] {
        swarm.check_out(&[&p, &q, "!p/.env=KEY=1", second]);
        swarm.deploy(services, "--protect").unwrap();
    }
}

#[test]
fn a_value_that_no_service_shows_is_set_again_or_accepted() {
    let web = "web: {image: i, secrets: [word], stop_grace_period: '${WAIT:-1s}'}";
    let mut swarm = deployed(&["!.env=WORD=w\nWAIT=5s"], web, "");
    swarm.check_out(&["!.env=WORD=w"]);
    has(
        &swarm.deploy(web, "--keep=.env").unwrap_err(),
        "from ./.env: set it again; or accept that with `--accept WAIT`",
    );
    swarm.deploy(web, "--accept=.env").unwrap();
}

#[test]
fn a_required_variable_is_a_loss_before_it_is_an_error() {
    let web = "web: {image: i, environment: ['KEY=${KEY:?is required}']}";
    let mut swarm = deployed(&["!.env=KEY=1"], web, "");
    swarm.check_out(&[]);
    has(&swarm.deploy(web, "").unwrap_err(), "`--keep ./.env`");
    has(
        &swarm.deploy(web, "--accept=.env").unwrap_err(),
        "is required",
    );
}

#[test]
fn a_deploy_says_when_keep_overrides_a_file() {
    for (file, flags, warns) in [
        (".env=KEY=dev", "--keep=prod.env", true),
        (".env=KEY=dev", "--accept=prod.env", false),
        (".env=", "--keep=prod.env", false),
    ] {
        let mut swarm = deployed(&[file, "!prod.env=KEY=1"], WEB, "--env-file=prod.env");
        swarm.forget_flags();
        swarm.deploy(WEB, flags).unwrap();
        let said = &swarm.said;
        assert_eq!(said.contains("it sets KEY, but --keep"), warns, "{said}");
    }
}

#[test]
fn an_empty_name_keeps_nothing() {
    let mut swarm = Swarm::with(&[".env=KEY=dev"]);
    swarm.environment.insert("KEY".into(), "1".into());
    swarm.deploy(WEB, "--protect").unwrap();
    swarm.environment.remove("KEY");
    has(&swarm.deploy(WEB, "--keep=").unwrap_err(), "`--keep KEY`");
}

#[test]
fn a_secret_is_kept_only_if_its_own_variable_is_missing() {
    let web = WEB.replace("image: i", "image: i, secrets: [word]");
    let mut swarm = deployed(&["!.env=KEY=1\nWORD=w"], &web, "");
    swarm.check_out(&["!.env=WORD=new"]);
    swarm.deploy(&web, "--keep=.env").unwrap();
    assert_eq!(swarm.mounts("web"), ["word [new]"]);

    let mut swarm = deployed(
        &[".env=WORD=dev", "!prod.env=WORD=w"],
        WORD,
        "--env-file=prod.env",
    );
    swarm.deploy(WORD, "--keep=WORD --accept=WORD").unwrap();
    assert_eq!(swarm.mounts("web"), ["word [w]"]);
    swarm.facts.swarm.record = None;
    swarm.check_out(&[]);
    has(&swarm.deploy(WORD, "").unwrap_err(), "`--keep WORD`");
}

#[test]
fn only_a_missing_variable_of_a_port_keeps_it_private() {
    let web = |port: &str| reader("web", &["web.env"], &format!("ports: ['{port}:80']"));
    let (bound, local) = ("${BIND:-0.0.0.0}:8000", "${LOCAL:+127.0.0.1:}8000");
    for (file, before, after, flags, way) in [
        (
            "!.env=BIND=127.0.0.1",
            bound,
            bound,
            "",
            Some("*:8000: keep what the swarm has"),
        ),
        (
            "!.env=LOCAL=yes",
            local,
            local,
            "",
            Some("*:8000: set the variable LOCAL"),
        ),
        (
            "!.env=PORT=8000",
            "127.0.0.1:${PORT:-1}",
            "${PORT:-1}",
            "--keep=.env",
            None,
        ),
        (
            "!web.env=BIND=x",
            "127.0.0.1:8000",
            bound,
            "--accept=web.env",
            None,
        ),
    ] {
        let mut swarm = deployed(&[file], &web(before), "");
        swarm.check_out(&[]);
        match way {
            Some(way) => has(&swarm.deploy(&web(after), flags).unwrap_err(), way),
            None => swarm.deploy(&web(after), flags).unwrap(),
        }
    }
    let mut swarm = deployed(&["!.env=BIND=127.0.0.1"], &web(bound), "");
    swarm.facts.swarm.record = None;
    swarm.check_out(&["!.env=BIND=0.0.0.0"]);
    swarm.deploy(&web(bound), "").unwrap();
}
