//! Wagtail with PostgreSQL, through good and bad releases under load.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::web::{Browser, route_ca};
use cluster_tests::hosts::{Cluster, Host};
use serde_json::{Value, json};

use crate::standbys::{REPOSITORY, program_directories};

const URL: &str = "https://cms.internal/";
const ROUTE: &str = "https://cms.internal,ready=/,ready-timeout=20s";
const PAGE: &str = "$(echo site/*/templates/*/home_page.html)";
const SETTINGS: &str = "import os
DEBUG = False
DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql', 'HOST': 'db', 'NAME': 'postgres', 'USER': 'postgres',
                         'PASSWORD': os.environ['PASSWORD']}}
";
/// The pause of each of the four clients, which leaves the tasks enough of two cores to start.
const PAUSE: Duration = Duration::from_millis(100);

/// What the stack's file says.
#[derive(Clone)]
struct File {
    web: &'static str,
    listens: u16,
    routed: u16,
    password: &'static str,
    note: &'static str,
}

struct Site<'a> {
    manager: &'a Host,
    browsers: Vec<Browser<'a>>,
    wagtail: String,
}

impl Site<'_> {
    /// Writes the project with `version` in its home page, and then runs `damage` in it.
    fn code(&self, version: u32, damage: &str) -> Result<()> {
        let script = format!(
            "rm -rf site; cp -r '{}/site' site; cp local.py site/cms/settings
             sed -i 's/{{% endblock content/version={version};&/' {PAGE}; {damage}",
            self.wagtail
        );
        sh(self.manager, &script).map(drop)
    }

    fn write(&self, file: &File) -> Result<()> {
        let mut binds = Vec::from_iter(program_directories().map(|it| format!("{it}:{it}:ro")));
        binds.push(format!("{}/packages:/packages:ro", self.wagtail));
        let app = |command: String| {
            let environment =
                json!({"PYTHONPATH": "/packages", "PASSWORD": file.password, "NOTE": file.note});
            json!({"image": "cms", "build": "site", "volumes": binds, "environment": environment,
                   "command": command, "working_dir": "/site", "stop_signal": "SIGTERM"})
        };
        let db = json!({"image": "postgres:17", "environment": {"POSTGRES_PASSWORD": "right"},
            "volumes": ([binds.clone(), vec!["data:/var/lib/postgresql/data".into()]].concat()),
            "healthcheck": {"test": ["CMD", "psql", "-h", "127.0.0.1", "-d", "postgresql://postgres:right@/postgres", "-c", ""],
                            "interval": "2s", "start_period": "60s"}});
        let mut migrate = app("/usr/bin/python3 manage.py migrate".into());
        migrate["environment"]["PASSWORD"] = "right".into();
        migrate["depends_on"] = json!({"db": {"condition": "service_healthy"}});
        let port = file.listens;
        let mut web = app(format!(
            "/usr/bin/python3 -m gunicorn -b :{port} --threads 4 cms.wsgi"
        ));
        web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
        web["deploy"] = json!({"replicas": 2, "update_config": {"order": "start-first"},
                               "labels": {"starling.route": format!("{ROUTE},port={}", file.routed)}});
        let mut staging = web.clone();
        (staging["deploy"], staging["depends_on"]) = (json!({"replicas": 0}), json!({}));
        let services = json!({"db": db, "migrate": migrate, file.web: web});
        let all = json!({"services": services, "volumes": {"data": null}});
        fs::write(self.manager.dir().join("compose.yaml"), all.to_string())?;
        let staging = json!({"services": {"web": staging}}).to_string();
        Ok(fs::write(self.manager.dir().join("staging.yaml"), staging)?)
    }

    /// The version in the home page, or what came instead.
    fn ask(browser: &Browser<'_>) -> String {
        let page = match browser.get(URL, &[]) {
            Ok(page) if page.status == 200 => page,
            Ok(page) => return format!("status {}", page.status),
            Err(error) => return error.to_string(),
        };
        let rest = page.body.split_once("version=").unwrap_or_default().1;
        rest.split(';').next().unwrap_or_default().to_owned()
    }

    /// Whether the command has succeeded, with its output, and the answers meanwhile.
    fn under_load(&self, command: &str) -> Result<(bool, String, BTreeMap<String, u64>)> {
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let client = |browser| {
                let is_over = &is_over;
                scope.spawn(move || {
                    let mut answers = Vec::new();
                    while !is_over.load(Relaxed) {
                        answers.push(Site::ask(browser));
                        std::thread::sleep(PAUSE);
                    }
                    answers
                })
            };
            let clients = Vec::from_iter(self.browsers.iter().chain(&self.browsers).map(client));
            let done = self.run(command);
            is_over.store(true, Relaxed);
            let mut counts = BTreeMap::new();
            for answer in clients.into_iter().flat_map(|it| it.join().unwrap()) {
                *counts.entry(answer).or_default() += 1;
            }
            done.map(|(is_ok, said)| (is_ok, said, counts))
        })
    }

    /// A release takes longer than a host's command may, so it runs in the background.
    fn run(&self, command: &str) -> Result<(bool, String)> {
        let line = format!(
            "rm -f code; (code=0; starling {command} || code=$?; echo $code >code) </dev/null >said 2>&1 &"
        );
        sh(self.manager, &line)?;
        let read = |name: &str| fs::read_to_string(self.manager.dir().join(name));
        let code = cluster_tests::hosts::eventually(command, Duration::from_secs(400), || {
            let code = read("code").ok().filter(|it| it.ends_with('\n'));
            code.with_context(|| read("said").unwrap_or_default())
        })?;
        Ok((code == "0\n", read("said")?))
    }

    fn problems(&self) -> Result<Vec<String>> {
        let list = self.manager.api().get("/swarm/problems")?;
        let all = list["Problems"].as_array().into_iter().flatten();
        let counts = |it: &&Value| it["Severity"] != "note" && it["Stack"] == "cms";
        let kinds = all.filter(counts).filter_map(|it| it["Kind"].as_str());
        Ok(kinds.map(Into::into).collect())
    }

    /// `failure` is a part of the command's output, if it must fail. Clients must end up with `version`.
    fn release(&self, what: &str, command: &str, failure: &str, version: u32) -> Result<()> {
        let began = Instant::now();
        let (is_ok, said, answers) = self.under_load(command)?;
        let (problems, seconds) = (self.problems()?, began.elapsed().as_secs());
        println!(
            "{what}: success {is_ok}, {seconds} s, answers {answers:?}, problems {problems:?}"
        );
        ensure!(
            is_ok == failure.is_empty() && said.contains(failure),
            "{said}"
        );
        let expected = Vec::from_iter((!is_ok).then_some("stack-returned"));
        ensure!(problems == expected, "{problems:?}\n{said}");
        let is_allowed = |it: &String| it.parse().is_ok_and(|it: u32| is_ok || it == version);
        ensure!(answers.keys().all(is_allowed), "{answers:?}\n{said}");
        for browser in self.browsers.iter().cycle().take(8) {
            let answer = Site::ask(browser);
            ensure!(answer == version.to_string(), "{answer}\n{said}");
        }
        Ok(())
    }
}

#[test]
#[ignore = "needs Wagtail; scripts/slow wagtail"]
fn exit_code_problems_and_answers_agree_after_each_release() -> Result<()> {
    let wagtail = std::env::var("STARLING_WAGTAIL")?;
    let cluster = Cluster::builder().workers(1).start()?;
    let manager = cluster.host("m1");
    manager.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    let binary = manager.binary()?.display();
    let images = format!("'{REPOSITORY}/scripts/lib/postgres-image' '{binary}' bare");
    sh(manager, &images)?;
    fs::write(manager.dir().join("local.py"), SETTINGS)?;
    let mut site = Site {
        manager,
        browsers: Vec::new(),
        wagtail,
    };
    let code = |site: &Site<'_>, version, damage: &str| {
        let dockerfile = "printf 'FROM shop\\nCOPY . /site\\n' >site/Dockerfile";
        site.code(version, &format!("{dockerfile}\n{damage}"))
    };
    let mut file = File {
        web: "web",
        listens: 8000,
        routed: 8000,
        password: "right",
        note: "",
    };
    let (deploy, build) = (
        "stack deploy --atomic cms",
        "stack deploy --atomic --build cms",
    );
    code(&site, 1, "")?;
    site.write(&file)?;
    let (is_ok, said) = site.run(build)?;
    ensure!(is_ok, "{said}");
    let roots = route_ca(&cluster, manager)?;
    site.browsers.extend(cluster.hosts().map(|host| Browser {
        cluster: &cluster,
        address: host.address().into(),
        roots: roots.clone(),
    }));
    ensure!(site.browsers.iter().all(|it| Site::ask(it) == "1"));

    code(&site, 2, "")?;
    site.release("new code", build, "", 2)?;
    let migration = "$(echo site/*/migrations/0002_create_homepage.py)";
    for (what, damage, failure) in [
        ("a crash", "echo crash >>site/cms/wsgi.py".into(), "cms_web"),
        (
            "a broken page",
            format!("echo '{{% no %}}' >>{PAGE}"),
            "answers 500",
        ),
        (
            "a broken migration",
            format!("echo crash >>{migration}"),
            "cms_migrate",
        ),
    ] {
        code(&site, 99, &damage)?;
        site.release(what, build, failure, 2)?;
    }
    site.write(&File {
        routed: 8080,
        ..file.clone()
    })?;
    site.release("a wrong port", deploy, "port 8080 refuses", 2)?;
    site.write(&File {
        password: "wrong",
        ..file.clone()
    })?;
    site.release("a wrong password", deploy, "answers 500", 2)?;

    (file.listens, file.routed) = (9000, 9000);
    code(&site, 3, "")?;
    site.write(&file)?;
    site.release("new code on another port", build, "", 3)?;
    code(&site, 99, "")?;
    let (is_ok, said) = site.run("stack deploy --build -c staging.yaml staging")?;
    ensure!(is_ok, "{said}");
    file.note = "changed";
    site.write(&file)?;
    site.release("a variable, after staging's build", deploy, "", 3)?;
    file.web = "app";
    code(&site, 4, "")?;
    site.write(&file)?;
    let prune = "stack deploy --atomic --build --prune cms";
    site.release("a renamed service", prune, "", 4)?;
    site.release("a rollback", "stack rollback cms", "", 3)?;
    cluster.take_down()
}
