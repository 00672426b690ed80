//! `starling build` and `starling builder`, run from a shell. Needs root and OpenSSH's client.

use anyhow::Result;
use cluster_tests::hosts::shell::Shell;

/// Starts a shell with a context `app`, whose Dockerfile has `lines` after its `FROM`.
fn shell(lines: &str) -> Result<Shell> {
    let shell = Shell::new()?;
    shell.says(&format!("mkdir app; echo one >app/a; {{ echo FROM $I AS base; cat; }} >app/Dockerfile <<'END'\n{lines}\nEND"), "")?;
    Ok(shell)
}

#[test]
fn flags_reach_the_image_and_its_steps() -> Result<()> {
    let shell = shell(
        "ARG A B C=kept
COPY --from=more m /
RUN echo $A $B $C $HTTP_PROXY $(ulimit -n) $(grep db$ /etc/hosts) $(ls /sys/class/net | grep -c eth) >/seen
RUN df -k /dev/shm | awk 'NR==2 {print $2}' >>/seen; cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes >>/seen || true
FROM base
RUN false",
    )?;
    shell.says(
        r#"mkdir more; echo more >more/m; echo '{"proxies": {"default": {"httpProxy": "proxy"}}}' >config.json
        B=2 $S image build -q -t x -t y:1 --target base --label k=v --build-arg A=1 --build-arg B --build-arg C \
            --build-context more=more --ulimit nofile=99 --add-host db:127.0.0.9 --network none --shm-size 2m -m 64m \
            --force-rm --provenance=false --iidfile id --metadata-file meta app >said
        test $(cat said) = $(cat id); test $(cat id) = $($S inspect -f '{{.Id}}' x); grep -q $(cat id) meta
        $S inspect -f '{{.Config.Labels.k}}' y:1; $S run --rm x cat /m /seen"#,
        "v more 1 2 kept proxy 99 127.0.0.9 db 0 2048 67108864",
    )?;
    shell.says(
        r#"$S build -q --target base --build-context more=more --annotation a=b --provenance mode=min --allow '' app 2>said >id
        grep -c '^WARNING' said; $S build --squash app 2>&1 | grep -c 'would stay in the image'"#,
        "2 1",
    )?;
    shell.says(
        r#"for flags in --policy=filename=p --sbom=true '-t UPPER' --push '-o type=local' '-o app/a' '-o type=odd' '--add-host x' \
            '--secret id=s,src=nope' '--ssh k=app/a' '-f nope' '--cache-to type=odd' '--build-context more=nope'; do
            $S build $flags app 2>said || echo $?; if grep '^#' said; then exit 1; fi
        done"#,
        "1 1 1 1 125 1 1 125 1 1 1 1 1",
    )?;
    shell.cluster.take_down()
}

#[test]
fn contexts_come_from_directories_archives_and_stdin() -> Result<()> {
    let shell = shell("FROM scratch\nCOPY . /")?;
    let files = |before: &str, flags: &str, expected| {
        shell.says(
            &format!("{before} $S build -qo- {flags} >got; tar tf got"),
            expected,
        )
    };
    files(
        "echo two >app/b; echo b >app/.dockerignore;",
        "app",
        ".dockerignore Dockerfile a",
    )?;
    files(
        r"cp app/Dockerfile other; printf '*\r\n!b\r\n' >other.dockerignore;",
        "-f other app",
        "b",
    )?;
    files(
        "tar czf app.tgz -C app Dockerfile a;",
        "app.tgz",
        "Dockerfile a",
    )?;
    files("tar c other |", "-f other -", "other")?;
    let copy = r"printf 'FROM scratch\nCOPY a /c' |";
    files(copy, "-f - app", "c")?;
    files(copy, "-f - app.tgz", "c")?;
    shell.says(
        &format!("cd app; {copy} $S build -q - 2>&1 | grep -o '/a.: not found'"),
        "/a\": not found",
    )?;
    // A second context with the same name, file sizes and modification times.
    shell.says(
        "mkdir twin; cp -a app twin; echo uno >twin/app/a; touch -r app/a twin/app/a
        for place in . twin; do (cd $place; $S buildx build -qo- app | tar xO a); done",
        "one uno",
    )?;
    shell.cluster.take_down()
}

#[test]
fn outputs_and_caches_are_written_on_the_client() -> Result<()> {
    let shell = shell(
        "RUN mkdir -p /o/d; cd /o; cat /proc/sys/kernel/random/uuid >d/id; ln -s d l\nFROM scratch\nCOPY --from=base /o /",
    )?;
    shell.says(
        "$S build -o new/out -o app -o type=docker,dest=image.tar -o type=oci,dest=oci,tar=false -t x \
            --cache-from type=local,src=cache --cache-to type=local,dest=cache,mode=max app
        ls -A app; ls -A cache; readlink new/out/l; test -f oci/index.json; $S images -q x; $S load -qi image.tar; $S rmi x >&2",
        "Dockerfile a d l starling-cache.tar d Loaded image: x:latest",
    )?;
    shell.says(
        "$S builder du | grep -c mkdir; $S system df -v | grep -c '^CACHE ID'; echo n | $S builder prune -a >&2 || echo $?
        $S builder prune -af | head -1; $S builder du -q
        $S build -o again --cache-from type=local,src=cache app; cmp again/d/id app/d/id
        for flag in --nocache --no-cache-filter=base; do $S build $flag -o again app; cat again/d/id app/d/id; done | sort -u | wc -l
        $S system prune -af >&2; $S builder du -q",
        "1 1 1 Deleted build cache objects: 3",
    )?;
    shell.cluster.take_down()
}

#[test]
fn secrets_and_keys_are_mounted_in_a_step() -> Result<()> {
    let shell = shell(
        "RUN --mount=type=secret,id=f --mount=type=secret,id=E --mount=type=ssh,required \\\n test -S $SSH_AUTH_SOCK && cat /run/secrets/* >/seen",
    )?;
    shell.says(
        "ssh-keygen -qt ed25519 -N '' -f key; mkdir tmp
        E=hush TMPDIR=$PWD/tmp $S build -t x --secret id=f,src=app/a --secret id=E --ssh default=key app
        $S run --rm x cat /seen; $S build --no-cache app || echo $?",
        "hushone 1",
    )?;
    shell.soon("ls tmp", "")?;
    shell.cluster.take_down()
}

#[test]
fn failures_and_warnings_show_their_lines() -> Result<()> {
    let shell = shell("ENV old form\nRUN echo $((6*7)) | tee /left; exit 3")?;
    shell.says(
        "echo stale >id; $S build --iidfile id -o out app 2>said || echo $?; cat said >&2; ls -A
        grep -c ' 42$' said; grep -oE '3 . >>> RUN|1 warning found|^ERROR: failed to build' said",
        "1 app said 2 1 warning found 3 | >>> RUN ERROR: failed to build",
    )?;
    shell.says(
        "$S build --check app >said || echo $?; grep '>>>' said; echo FROM $I | $S build --check -",
        "1 2 | >>> ENV old form Check complete, no warnings found.",
    )?;
    shell.says(
        r#"$S build --progress rawjson app 2>&1 | grep -c '"data":"NDIK"'
        $S build --progress tty app 2>&1 | grep -om1 '=> ERROR'
        kept=$($S build -q --keep-failed app 2>&1 | sed -n 's/.* start -ai //p'); $S cp $kept:/left - | tar xO"#,
        "1 => ERROR 42",
    )?;
    shell.cluster.take_down()
}

#[test]
fn ctrl_c_leaves_nothing() -> Result<()> {
    let shell = shell("RUN echo up; sleep 864031")?;
    shell.says(
        "mkfifo said; $S build -t x --load -o out app 2>said &
        { grep -q ' up$'; kill -INT $!; grep -o CANCELED; } <said; wait $! || echo $?; ls -A",
        "CANCELED 130 app said",
    )?;
    shell.soon(
        "grep -ls 'slee[p].864031' /proc/[0-9]*/cmdline || true; $S ps -aq; $S images -q x",
        "",
    )?;
    shell.cluster.take_down()
}

#[test]
fn a_rebuild_sends_only_what_has_changed() -> Result<()> {
    let shell = shell("COPY . /app\nRUN seq 20000")?;
    shell.says(
        r"(cd app; head -c 6000000 /dev/urandom | split -a3 -b2000; echo odd >$(printf 'x\377'))
        for text in first second; do
            echo $text >app/a; $S build -t x app 2>said
            grep -o 'context: .*B done' said | grep -c MB || true; grep -cE '^#[0-9]+ [0-9.]+ [0-9]+$' said
        done
        $S run --rm x sh -c 'cat /app/*' >got; cat app/* | cmp - got
        $S build app 2>&1 | grep -A1 'RUN seq' | grep -o CACHED",
        "1 20000 0 20000 CACHED",
    )?;
    shell.cluster.take_down()
}

/// The daemon sends paths and patterns to the client in headers.
#[test]
fn non_ascii_paths_work_with_every_client() -> Result<()> {
    let shell = shell("FROM scratch\nCOPY süß /")?;
    shell.says(
        "cd app; mkdir süß; touch süß/a süß/ö; echo süß/ö >.dockerignore",
        "",
    )?;
    let old_docker = crate::clients::docker_20_10();
    let mut clients = vec!["$S"];
    clients.extend(old_docker.as_deref());
    match std::env::var_os("STARLING_DOCKER_PLUGINS") {
        Some(_) => clients.push("$STARLING_DOCKER_PLUGINS/docker-buildx"),
        None => test_support::not_checked(
            "docker-plugins",
            "STARLING_DOCKER_PLUGINS names no directory with docker-buildx",
        ),
    }
    for client in clients {
        shell.says(&format!("DOCKER_HOST=$STARLING_HOST DOCKER_BUILDKIT=1 {client} build -o out app; ls out; rm -r out"), "a")?;
    }
    shell.cluster.take_down()
}
