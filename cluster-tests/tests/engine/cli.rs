//! Starling's CLI runs each single-host command from a shell. Needs root.

mod terminal;

use anyhow::Result;
use cluster_tests::hosts::shell::Shell;
use test_support::DEADLINE;

#[test]
fn run_passes_streams_signals_and_exit_codes() -> Result<()> {
    let shell = Shell::new()?;
    shell.says(
        "$S run --rm $I sh -c 'echo out; echo err >&2; exit 7' 2>e || echo $?; cat e",
        "out 7 err",
    )?;
    shell.says(
        "head -c 5000000 /dev/urandom >big; $S container run --rm -i $I cat <big | cmp - big",
        "",
    )?;
    shell.says("yes | $S run --rm -i $I head -1", "y")?;
    shell.says(
        "for c in nope /etc; do $S run --rm --name a $I $c || echo $?; done",
        "127 126",
    )?;
    shell.says(
        "$S run --cidfile id --pull never nope || echo $?; test ! -e id; $S ps -aq",
        "125",
    )?;
    shell.says(
        "$S run -it $I sh 2>&1 || echo $?",
        "the input device is not a TTY 1",
    )?;
    shell.says(
        r"printf '\357\273\277A=1\r\nB=2\r\n' >pairs
        $S run --cidfile id --env-file pairs --label-file pairs -e B=3 $I sh -c 'echo $A$B.'
        $S inspect -f '{{json .Config.Labels}}' $(cat id)
        $S run --cidfile id $I true || echo $?",
        r#"13. {"A":"1","B":"2"} 125"#,
    )?;
    shell.says(
        r#"mkfifo up; $S run --rm $I sh -c 'trap "exit 9" TERM; echo up; sleep 1d & wait' >up &
        head -1 up; kill $!; wait $! || echo $?"#,
        "up 9",
    )?;
    shell.says(
        "$S create -i --name again $I sh >/dev/null
        for n in 3 4; do echo exit $n | $S start -ai again || echo $?; done",
        "3 4",
    )?;
    shell.cluster.take_down()
}

#[test]
fn container_lifecycle_commands() -> Result<()> {
    let shell = Shell::new()?;
    shell.says(
        "$S run -d --name a -m 64m $I sh -c 'echo 1; echo 2; echo 3 >&2; exec sleep 1d' | wc -c",
        "65",
    )?;
    shell.soon(
        "$S logs a 2>e; echo and; cat e; $S logs -t -n 1 a 2>&1 | wc -w",
        "1 2 and 3 2",
    )?;
    shell.soon("$S top a -o pid,comm | awk '{print $2}'", "COMMAND sleep")?;
    shell.says("$S rename a b; $S update -m 32m b", "b")?;
    shell.says(
        "$S stats --no-stream --format '{{.Name}} {{.PIDs}} {{.MemUsage}}' | cut -d' ' -f1,2,5",
        "b 1 32MiB",
    )?;
    shell.says("$S stats b --format '{{.Container}}' | head -2", "b b")?;
    shell.says("echo in | $S exec -i -u 7 -w /tmp -e A=1 b sh -c 'cat; id -u; pwd; echo $A; exit 5' || echo $?", "in 7 /tmp 1 5")?;
    shell.says(
        "$S exec -d b touch /made; $S exec b nope >/dev/null || echo $?",
        "127",
    )?;
    shell.soon("$S diff b | grep made", "A /made")?;
    shell.says(
        "$S pause b; $S ps --format '{{.State}}'; $S unpause b",
        "b paused b",
    )?;
    shell.says(
        "$S rm b || echo $?; $S restart -t 0 b; $S kill b; $S wait b",
        "1 b b 137",
    )?;
    shell.says(
        "$S start b b; $S stop -t 0 nope b || echo $?; $S stop b; $S ps -q",
        "b b b 1 b",
    )?;
    shell.says(
        "$S ps -l --format '{{.Names}}'; $S ps -as -f 'name=^b$' | grep -c virtual",
        "b 1",
    )?;
    shell.says(
        "$S events --since 1h --until 0s -f event=pause -f event=rename --format '{{.Action}}'",
        "rename pause",
    )?;
    shell.says("$S rm -f b nope; $S ps -aq", "b")?;
    shell.cluster.take_down()
}

#[test]
fn cp_export_and_commit_transfer_files() -> Result<()> {
    let shell = Shell::new()?;
    shell.says("$S run -d --name a $I sleep 1d >/dev/null
        mkdir -p d/sub; echo text >d/f; ln d/f d/sub/hard; ln -s ./f d/soft; ln -s /etc d/far; mkfifo d/pipe
        touch d/$(printf %0150d 1); chmod 751 d/f; chmod 500 d/sub; touch -d @1000 d/f d/sub
        $S cp d a:/new; $S exec a stat -c '%a %h %Y' /new/f; $S cp a:/new back
        for x in d back; do find $x -mindepth 1 -printf '%P %M %n %l %Ts\n' | sort >$x.list; done; diff d.list back.list", "751 2 1000")?;
    shell.says("$S cp d/sub a:/tmp; $S cp d/sub/. a:/tmp; $S cp -L d/soft a:/tmp; $S exec a sh -c 'ls /tmp; cat /tmp/soft; stat -c %a /tmp'", "hard soft sub text 1777")?;
    shell.says("mkdir e; $S cp a:/new/sub e; $S cp a:/new/sub/. e; $S cp -L a:/new/soft e; ls e; cat e/soft", "hard soft sub text")?;
    shell.says(
        "$S cp a:/new/soft l; readlink l; $S cp a:/new/sub/. g; ls g; $S cp a:/ all; cat all/new/f",
        "./f hard text",
    )?;
    shell.says(
        "$S cp d/f a:/new/far; $S cp a:/etc/f - | $S cp - a:/root; $S exec a cat /root/f",
        "text",
    )?;
    shell.says(
        "$S exec a chown 7:8 /new/f; $S cp -a a:/new/f owned; stat -c %u:%g owned",
        "7:8",
    )?;
    shell.says("for x in 'a:/nope .' 'a:/new d/f' 'd/f a:/nope/' 'd a:/new/f' 'd nope:/'; do $S cp $x || echo $?; done", "1 1 1 1 1")?;
    shell.says(
        "$S cp /bin/busybox a:/no/where 2>&1 | grep -o 'Could not find'",
        "Could not find",
    )?;
    shell.says("$S export -o a.tar a; tar xOf a.tar root/f", "text")?;
    shell.says(
        "$S commit -c 'CMD cat /root/f' a kept | cut -d: -f1; $S run --rm --pull never kept",
        "sha256 text",
    )?;
    shell.cluster.take_down()
}

#[test]
fn port_system_df_and_prune() -> Result<()> {
    let shell = Shell::new()?;
    shell.says("$S run -d --name a -p 127.0.0.1:8080:80 $I sleep 1d >/dev/null; $S port a; $S port a 80; $S port a 81 || echo $?", "80/tcp -> 127.0.0.1:8080 127.0.0.1:8080 1")?;
    shell.says("$S run -l old -v /anonymous $I true; $S run --name b -v named:/v $I dd if=/dev/zero of=/v/f bs=1000 count=2", "")?;
    let counts = "$S system df --format '{{.TotalCount}}/{{.Active}}'";
    shell.says(counts, "1/1 3/1 2/2 0/0")?;
    shell.says("$S system df -v | grep ^named", "named 1 2kB")?;
    shell.says("echo n | $S system prune >/dev/null || echo $?; $S container prune -f --filter label=old | head -1; $S ps -a --format '{{.Names}}'", "1 Deleted Containers: b a")?;
    shell.says("$S network create n >/dev/null; $S kill a; $S system prune -af --volumes | grep ^Deleted | cut -d' ' -f2", "a Containers: Networks: Volumes: Images:")?;
    shell.says(counts, "0/0 0/0 1/0 0/0")?;
    shell.cluster.take_down()
}
