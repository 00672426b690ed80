//! A key changes if and only if the step could produce different files.

use dockerfile::{Input, Op};
use proptest::prelude::*;

use crate::transcript::planned;

/// Each `<name>` is one of the [`CHOICES`].
const FILE: &str = "% arg A=<arg>
% arg UNDECLARED=<undeclared>
% arg HTTP_PROXY=<proxy>
% label l=<label>
% add-host <host>
% platform <platform>
<comment>
FROM other AS unused
RUN <unused>
FROM <image> AS <stage>
<metadata>
<copy> --chown=<owner> --exclude=<exclude> <source> <dest>
ARG A
ENV E=<env>
USER <user>
SHELL [\"<shell>\"]
WORKDIR <workdir>
RUN --network=<network> --security=<security> --mount=<mount> <command>
COPY --link <linked> /
";

/// Two values, and the steps whose keys distinguish them: Copy, Workdir, Run, Linked copy.
const CHOICES: [(&str, [&str; 2], &str); 26] = [
    ("undeclared", ["1", "2"], ""),
    ("proxy", ["a", "b"], ""),
    ("label", ["a", "b"], ""),
    ("comment", ["", "# why\n\nARG GLOBAL=1"], ""),
    ("unused", ["a", "b"], ""),
    ("stage", ["a", "b"], ""),
    (
        "metadata",
        [
            "",
            "LABEL a=b\nEXPOSE 80\nCMD a\nENTRYPOINT b\nVOLUME /v\nSTOPSIGNAL 9\nHEALTHCHECK NONE",
        ],
        "",
    ),
    ("copy", ["COPY", "  copy \\\n\t"], ""),
    ("image", ["one", "two"], "CWR"),
    ("owner", ["1", "2"], "CWR"),
    ("exclude", ["x", "y"], "CWR"),
    ("source", ["a", "b"], "CWR"),
    ("dest", ["/d", "/d/"], "CWR"),
    ("content", ["1", "2"], "CWRL"),
    ("user", ["1", "2"], "WR"),
    ("workdir", ["/a", "/b"], "WR"),
    ("arg", ["1", "2"], "R"),
    ("env", ["1", "2"], "R"),
    ("host", ["a", "b"], "R"),
    ("platform", ["amd64", "arm64"], "R"),
    ("shell", ["sh", "bash"], "R"),
    ("network", ["none", "default"], "R"),
    ("security", ["sandbox", "insecure"], "R"),
    ("mount", ["type=secret,id=a", "type=secret,id=b"], "R"),
    ("command", ["a b", "a  b"], "R"),
    ("linked", ["a", "b"], "L"),
];

fn keys(picks: &[bool]) -> Vec<String> {
    let fill = |text: &str| {
        CHOICES
            .iter()
            .zip(picks)
            .fold(text.to_owned(), |text, ((name, values, _), pick)| {
                text.replace(&format!("<{name}>"), values[usize::from(*pick)])
            })
    };
    let mut keys: Vec<String> = Vec::new();
    for step in planned(&fill(FILE)).unwrap().steps {
        let contents = match &step.op {
            Op::Image(image) => vec![image.name.clone()],
            _ => vec![fill("<content>"); step.sources().len()],
        };
        let parent = match step.parent {
            Input::Step(index) => &keys[index],
            _ => "",
        };
        keys.push(step.key(parent, &contents));
    }
    keys.split_off(1)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_change_alters_only_the_keys_of_affected_steps(mut picks in any::<[bool; CHOICES.len()]>()) {
        let mut before = keys(&picks);
        for (index, (name, _, want)) in CHOICES.into_iter().enumerate() {
            picks[index] ^= true;
            let after = keys(&picks);
            let changed: String = "CWRL".char_indices().filter(|(at, _)| before[*at] != after[*at]).map(|(_, c)| c).collect();
            prop_assert_eq!(changed, want, "{}", name);
            before = after;
        }
    }
}

#[test]
fn the_key_includes_a_declared_proxy_but_not_a_sources_origin() {
    let key = |text: &str| planned(text).unwrap().steps.pop().unwrap().key("", &[]);
    let proxy = |value| {
        key(&format!(
            "% arg HTTP_PROXY={value}\nFROM a\nARG HTTP_PROXY\nRUN x"
        ))
    };
    assert_ne!(proxy("a"), proxy("b"));
    assert_eq!(
        key("FROM a\nFROM b\nCOPY --from=0 x /"),
        key("FROM a AS n\nRUN y\nFROM b\nCOPY --from=n ./x .")
    );
}

#[test]
fn only_linked_steps_have_other_keys_than_in_0_2_0() {
    use sha2::{Digest, Sha256};
    for (line, parent, is_same) in [
        ("COPY a /", Some(""), true),
        ("COPY --link a /", None, false),
        ("ADD --link a /", None, false),
    ] {
        let step = planned(&format!("FROM a\n{line}"))
            .unwrap()
            .steps
            .pop()
            .unwrap();
        let released = serde_json::to_vec(&(1, parent, &step.op, ["files"])).unwrap();
        let released = Sha256::digest(released);
        let released: String = released.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            step.key("", &["files".into()]) == released,
            is_same,
            "{line}"
        );
    }
}
