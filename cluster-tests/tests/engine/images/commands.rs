//! Each command, by both clients.

use anyhow::Result;
use cluster_tests::hosts::Host;
use hyper::Method;
use serde_json::{Value, json};

use cluster_tests::hosts::registries::{
    REGISTRY, emptied, import, one_host, refuses, registry, says, serve, sh,
};

#[test]
fn by_dockers_command_line() -> Result<()> {
    common_commands("docker")
}

#[test]
fn by_our_command_line() -> Result<()> {
    common_commands("starling")
}

fn common_commands(cli: &str) -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let _registry = registry(host, REGISTRY, json!({}))?;
    for step in [
        push_and_search,
        manifest_lists,
        filters_and_prune,
        import_and_archives,
    ] {
        step(host, cli)?;
        sh(host, &format!("{cli} image prune -af"))?;
        emptied(host, "blobs/sha256 layers records tmp")?;
    }
    let events = sh(
        host,
        "docker events --since 1 --until $(date +%s.%N) -f type=image --format '{{.Action}}'",
    )?;
    for action in [
        "import", "tag", "push", "pull", "untag", "delete", "prune", "save", "load",
    ] {
        assert!(
            events.lines().any(|line| line == action),
            "no {action}: {events}"
        );
    }
    cluster.take_down()
}

fn push_and_search(host: &Host, cli: &str) -> Result<()> {
    let id = sh(host, &import(1000, "", "$R/team/app:1"))?;
    sh(
        host,
        &import(1000, "--platform linux/s390x", "$R/team/app:2"),
    )?;
    says(host, &format!("{cli} push $R/team/app:1"), ": Pushed")?;
    says(
        host,
        &format!("{cli} push $R/team/app:1"),
        ": Layer already exists",
    )?;
    says(
        host,
        &format!("{cli} push -a $R/team/app"),
        "2: digest: sha256:",
    )?;
    says(
        host,
        &format!("{cli} tag {id} $R/other; {cli} push $R/other"),
        ": Mounted from team/app",
    )?;
    says(host, &format!("{cli} images --digests $R/other"), "sha256:")?;
    refuses(
        host,
        &format!("{cli} push $R/other:9"),
        "tag does not exist",
    )?;
    refuses(
        host,
        &format!("{cli} push $R/none"),
        "An image does not exist locally",
    )?;
    sh(
        host,
        &format!("{cli} image prune -af; {cli} pull -a $R/team/app"),
    )?;
    assert_eq!(
        sh(host, &format!("{cli} images -q --no-trunc $R/team/app:1"))?,
        id
    );
    assert_eq!(
        sh(
            host,
            &format!("{cli} search --format '{{{{.Name}}}}' $R/app")
        )?,
        format!("{REGISTRY}/team/app")
    );
    says(host, "starling search --registry $R", "/other")
}

fn manifest_lists(host: &Host, cli: &str) -> Result<()> {
    let create = format!("{cli} manifest create --insecure $R/multi $R/team/app:1 $R/team/app:2");
    says(host, &create, "/multi:latest")?;
    refuses(host, &create, "--amend")?;
    sh(
        host,
        &format!("{cli} manifest annotate --arch ppc64le $R/multi $R/team/app:1"),
    )?;
    for either in ["docker", "starling"] {
        says(
            host,
            &format!("{either} manifest inspect $R/multi"),
            "ppc64le",
        )?;
    }
    says(
        host,
        &format!("{cli} manifest push --insecure $R/multi; {cli} manifest rm $R/multi"),
        "sha256:",
    )?;
    refuses(
        host,
        &format!("{cli} manifest rm $R/multi"),
        "No such manifest",
    )?;
    let list: Value = serde_json::from_str(&sh(
        host,
        &format!("{cli} manifest inspect --insecure -v $R/multi"),
    )?)?;
    assert_eq!(
        list[1]["Descriptor"]["platform"]["architecture"], "s390x",
        "{list}"
    );
    assert!(list[1]["SchemaV2Manifest"]["layers"].is_array(), "{list}");
    refuses(
        host,
        &format!("{cli} pull $R/multi"),
        "no matching manifest",
    )?;
    says(
        host,
        &format!("{cli} pull --platform linux/s390x $R/multi; {cli} image inspect $R/multi"),
        "\"s390x\"",
    )
}

fn filters_and_prune(host: &Host, cli: &str) -> Result<()> {
    let dangling = sh(host, &import(10, "", "a"))?;
    for (flags, name) in [("", "a"), ("-c 'LABEL keep=yes'", "b"), ("", "c")] {
        sh(host, &import(10, flags, name))?;
    }
    sh(host, "docker tag c d")?;
    let list = |flags| {
        sh(
            host,
            &format!("{cli} images {flags} --format '{{{{.Repository}}}}' | LC_ALL=C sort | xargs"),
        )
    };
    for (flags, want) in [
        ("-a", "<none> a b c d"),
        ("-f dangling=true", "<none>"),
        ("-f 'reference=[ac]'", "a c"),
        ("-f label=keep=yes", "b"),
        ("-f before=b -f dangling=false", "a"),
        ("-f since=b", "c d"),
        ("-f until=1h", ""),
        ("-f until=2200-01-01 b", "b"),
        ("-f until=2200-01-01 -f until=2300-01-01 b", "b"),
        ("-f until=2200-01-01 -f until=1h", ""),
        ("docker.io/library/b", "b"),
        ("-f 'reference=docker.io/library/[ac]:latest'", "a c"),
    ] {
        assert_eq!(list(flags)?, want, "{flags}");
    }
    says(
        host,
        &format!("{cli} image prune -af --filter until=1h"),
        "space: 0B",
    )?;
    says(
        host,
        &format!("echo y | {cli} image prune"),
        &format!("deleted: {dangling}"),
    )?;
    sh(
        host,
        &format!(
            "docker create --network none --name user a true; {cli} image prune -af --filter 'label!=keep'"
        ),
    )?;
    assert_eq!(list("-a")?, "a b");
    refuses(host, &format!("{cli} rmi a"), "must force")?;
    says(
        host,
        &format!("{cli} rmi -f a; docker rm user"),
        "Untagged: a:latest",
    )
}

fn import_and_archives(host: &Host, cli: &str) -> Result<()> {
    let web = sh(host, "mkdir web; tar -czf web/root.tgz file; echo $PWD/web")?;
    let address = "127.0.0.1:8000";
    let _server = serve(
        host,
        "web",
        address,
        &["busybox", "httpd", "-f", "-p", address, "-h", &web],
    )?;
    sh(
        host,
        &format!(
            "{cli} import 'http://{address}/root.tgz?key=secret' web; cmp file data/images/layers/*/diff/file"
        ),
    )?;
    assert_eq!(
        sh(
            host,
            &format!("{cli} history --format '{{{{.Comment}}}}' web")
        )?,
        format!("Imported from http://{address}/root.tgz")
    );
    refuses(host, &format!("{cli} import http://{address}/none"), "404")?;
    let absent = format!("/images/create?fromSrc=http://{address}/none");
    let refusal = host.api().send_json(Method::POST, &absent, &json!({}))?;
    assert_eq!(refusal.status, 404);
    sh(host, &format!("{cli} save -o web.tar web"))?;
    refuses(
        host,
        "starling save --platform linux/s390x -o no.tar web",
        "does not match",
    )?;
    refuses(
        host,
        "starling load --platform linux/s390x -i web.tar",
        "linux/s390x",
    )?;
    says(
        host,
        &format!("{cli} rmi web; {cli} load -i web.tar"),
        "Loaded image: web:latest",
    )
}
