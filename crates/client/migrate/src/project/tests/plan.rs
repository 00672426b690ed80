//! What becomes of the project's volume `data`, whose file has the content `project`. The swarm has `m1` and `w1`.

use super::node;
use crate::decide::Target;
use crate::decide::archive::Contents;
use crate::mock::{self, ABSENT, Files, archive, json, of};
use crate::project::layout::{Data, Origin};
use crate::project::verdict::Verdict;
use crate::project::{Old, Phase, Run};
use crate::report::Report;
use compose::containers::labels;
use console::program::OUR_PLATFORM;
use deploy::stack::FileChoice;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use test_support::Output;

fn checksum(content: &str) -> String {
    Contents::of(&mock::tar(content)[..]).unwrap().checksum()
}

struct Case {
    ours: Files,
    target: Target,
    flags: &'static str,
    /// The node that the old host is, if any.
    old_node: &'static str,
    runs: bool,
}

fn with(ours: Files) -> Case {
    Case {
        ours,
        target: Target {
            nodes: vec![node("m1", "active"), node("w1", "active")],
            ..Target::default()
        },
        flags: "",
        old_node: "",
        runs: false,
    }
}

impl Case {
    fn claim(mut self, volume: &str, node: &str) -> Case {
        let claim = json!({"Volume": volume, "NodeID": node, "Host": node});
        self.target.claims.push(of(claim));
        self
    }

    /// An earlier run has copied this content.
    fn copied(mut self, content: &str) -> Case {
        let spec = json!({"Name": "shop.migrated", "Labels": {"data": checksum(content)}});
        self.target.configs.push(of(json!({"Spec": spec})));
        self
    }

    fn service(mut self, volume: &str) -> Case {
        let task = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": volume}]}});
        let spec = json!({"Name": "db", "TaskTemplate": task});
        self.target.services.push(of(json!({"Spec": spec})));
        self
    }

    fn overwriting(self) -> Case {
        let flags = "--overwrite data";
        Case { flags, ..self }
    }

    fn on(self, old_node: &'static str) -> Case {
        Case { old_node, ..self }
    }

    fn running(self) -> Case {
        Case { runs: true, ..self }
    }

    /// Returns what `act` returns, and the report. Neither daemon may get more than reads.
    async fn run<T>(self, act: impl AsyncFnOnce(&mut Run<'_>, &[Data]) -> T) -> (T, Report) {
        let (ours, old_node) = (self.ours, self.old_node);
        let state = if self.runs { "running" } else { "exited" };
        let swarm = mock::start(move |_| archive(ours));
        let host = mock::start(move |path| {
            let own = json!({labels::PROJECT: "shop", labels::ONE_OFF: "False"});
            let answer = match path {
                "/version" => json!({"Platform": {"Name": OUR_PLATFORM}}),
                "/info" => json!({"Name": "old", "Swarm": {"NodeID": old_node}}),
                "/containers/json" => json!([{"Id": "db", "State": state, "Labels": own}]),
                _ => return archive(Ok("project")),
            };
            json(&answer.to_string())
        });
        let args = mock::args(&format!("{} shop", self.flags));
        let old = Old::find(&args, &[host.host()]).await.unwrap().unwrap();
        let mut run = Run {
            session: &mut swarm.session(&Output::default()),
            args: &args,
            old: &old,
            target: &self.target,
            report: Report::default(),
            started: FileChoice::default(),
            variables: Default::default(),
            is_rehearsed: false,
            moved_tags: BTreeSet::new(),
            copied_as: api_types::StringMap::new(),
            seen: BTreeMap::new(),
            phase: Phase::Preparing,
        };
        let data = Data {
            name: "data".into(),
            origin: Origin::Volume("data".into()),
            from: String::new(),
            services: BTreeSet::new(),
            labels: BTreeMap::new(),
        };
        let result = act(&mut run, &[data]).await;
        let sent = [swarm.request_lines(), host.request_lines()].concat();
        assert!(sent.iter().all(|it| it.starts_with("GET ")), "{sent:?}");
        (result, run.report)
    }

    /// The node and the verdict if the volume gets a step, or the problem.
    async fn plan(self) -> Result<Option<(String, Verdict)>, String> {
        let is_stopped = !self.runs;
        let (step, report) = self
            .run(async |run, data| {
                let steps = run.plan(data, &run.target.nodes[0], is_stopped).await;
                let step = steps.map_err(|it| it.to_string())?.pop();
                Ok(step.map(|(_, node, verdict)| (node.id.clone(), verdict)))
            })
            .await;
        match step {
            Ok(None) if report.holds_back("volume data") => Err(report.text()),
            step => step,
        }
    }

    async fn gets(self, node: &str, verdict: Verdict) {
        assert_eq!(self.plan().await, Ok(Some((node.into(), verdict))));
    }

    async fn refuses(self, words: &str) {
        let problem = self.plan().await.unwrap_err();
        assert!(problem.contains(words), "{words}: {problem}");
    }
}

#[tokio::test]
async fn a_volume_without_files_is_filled_where_it_is_claimed() {
    for ours in [ABSENT, Ok("")] {
        with(ours).gets("m1", Verdict::Fill).await;
    }
    let claimed = |volume, node| with(ABSENT).claim(volume, node);
    claimed("data", "w1").gets("w1", Verdict::Fill).await;
    claimed("logs", "w1").gets("m1", Verdict::Fill).await;
    claimed("data", "gone").refuses("volume release").await;
    with(Err(500)).refuses("refused").await;
}

#[tokio::test]
async fn files_are_replaced_only_if_an_earlier_run_has_left_them_or_on_request() {
    let claimed = |content| with(Ok(content)).claim("data", "m1");
    let unchanged = Verdict::Unchanged(checksum("project"));
    claimed("project").gets("m1", unchanged).await;
    let earlier = |content| claimed(content).copied("earlier");
    earlier("earlier").gets("m1", Verdict::Replace).await;
    earlier("written").refuses("--overwrite data").await;
    let requested = earlier("written").overwriting();
    requested.gets("m1", Verdict::Replace).await;
    // It may write until it is stopped.
    let running = claimed("project").copied("project").running();
    running.gets("m1", Verdict::Replace).await;
}

#[tokio::test]
async fn the_volume_of_a_service_is_not_replaced_even_on_request() {
    let mounted = |volume| with(Ok("written")).overwriting().service(volume);
    mounted("data").refuses("service db has a volume").await;
    mounted("logs").gets("m1", Verdict::Replace).await;
}

#[tokio::test]
async fn a_volume_on_a_node_is_used_in_place_unless_another_is_claimed() {
    let in_place = || with(Ok("written")).overwriting().on("w1");
    assert_eq!(in_place().plan().await, Ok(None));
    assert_eq!(in_place().claim("data", "w1").plan().await, Ok(None));
    let other = in_place().claim("data", "m1");
    other.refuses("another volume data on m1").await;
}

#[tokio::test]
async fn only_a_volume_that_is_used_in_place_is_tied_to_the_old_host() {
    let case = with(ABSENT).on("w1").claim("directory", "m1");
    let (nodes, _) = case
        .run(async |run, _| {
            let data = [Data {
                name: "directory".into(),
                origin: Origin::Path("/srv/shop/data".into()),
                from: String::new(),
                services: BTreeSet::new(),
                labels: BTreeMap::new(),
            }];
            let steps = run.plan(&data, &run.target.nodes[1], true).await.unwrap();
            Vec::from_iter(steps.iter().map(|it| it.1.id.clone()))
        })
        .await;
    assert_eq!(nodes, ["m1"]);
}

#[tokio::test]
async fn a_deployed_stack_must_have_all_writes_of_the_project() {
    let deployed = || with(Ok("written"));
    for (case, problem) in [
        (deployed().copied("project"), None),
        (deployed().on("w1"), None),
        (deployed(), Some("no complete copy")),
        (deployed().copied("earlier"), Some("have changed since")),
        (deployed().copied("project").running(), Some("runs on old")),
    ] {
        let compare = case.run(async |run, data| run.compare_with_stack(data).await.unwrap());
        let text = compare.await.1.text();
        match problem {
            Some(words) => assert!(text.contains("Problems") && text.contains(words), "{text}"),
            None => assert_eq!(text, ""),
        }
    }
}
