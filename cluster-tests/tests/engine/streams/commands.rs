//! What users type.

use super::talk::{Talk, piped};
use super::{on_a_host, script, shell, shows};
use anyhow::Result;
use serde_json::json;

#[test]
fn bytes_and_exit_codes_pass_unchanged() -> Result<()> {
    on_a_host(|host| {
        let numbers = (0..1u64 << 19).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let data: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        for line in [shell("run --rm -i").as_str(), "exec -i box sh -c"] {
            let done = piped(host, line, &["cat; printf end >&2; exit 7"], &data)?;
            assert_eq!(String::from_utf8_lossy(&done.stderr), "end", "{line}");
            assert_eq!(done.status.code(), Some(7), "{line}");
            assert!(done.stdout == data, "{line}: {} bytes", done.stdout.len());
            // It ends long before its input does.
            assert_eq!(
                piped(host, line, &["head -c 20"], &data)?.stdout,
                data[..20]
            );
        }
        assert_eq!(
            script(host, "run --rm --log-driver none", "cat; echo no input")?.trim(),
            "no input"
        );
        script(host, "create -i --name stages", "tr a-z A-Z")?;
        for word in ["one", "two", "three"] {
            let done = piped(host, "start -ai stages", &[], word.as_bytes())?;
            assert_eq!(done.stdout, word.to_uppercase().as_bytes(), "{done:?}");
        }
        let failed = piped(host, &shell("run --entrypoint nothing"), &[], b"")?;
        assert_eq!(failed.status.code(), Some(127), "{failed:?}");
        Ok(())
    })
}

#[test]
fn exec_has_its_options() -> Result<()> {
    on_a_host(|host| {
        let exec = |options: &str, script: &str| -> Result<String> {
            Ok(host
                .docker_words(&format!("exec {options} box sh -c"), &[script])?
                .trim()
                .into())
        };
        let seen = exec(
            "-u 12:34 -w /tmp -e B=3 -e C=4",
            "echo $(id -u) $(id -g) $PWD $A$B$C >/dev/stdout",
        )?;
        assert_eq!(seen, "12 34 /tmp 134");
        let admin = "set -- $(grep CapEff /proc/self/status); echo $((0x$2 >> 21 & 1))";
        assert_eq!([exec("", admin)?, exec("--privileged", admin)?], ["0", "1"]);
        // Nothing of the supervisor is open in it; the last one is that of `ls`.
        assert_eq!(exec("-t", "echo $(ls /proc/self/fd)")?, "0 1 2 3");
        exec("", "mkfifo /tmp/fifo")?;
        exec("-d", "seq 100000; echo unheard >/tmp/fifo")?;
        assert_eq!(exec("", "timeout 60 cat /tmp/fifo")?, "unheard");
        // A child that keeps the output open does not keep the client.
        assert_eq!(exec("", "sleep 1000000 & echo left")?, "left");
        for (line, code, words) in [
            ("exec box nothing", 127, "executable file not found"),
            ("exec box /etc/passwd", 126, "permission denied"),
            ("exec -u who box true", 126, "unable to find user who"),
            ("exec -w tmp box true", 1, "absolute path"),
        ] {
            let done = piped(host, line, &[], b"")?;
            assert_eq!(done.status.code(), Some(code), "{done:?}");
            assert!(format!("{done:?}").contains(words), "{done:?}");
        }
        for (verb, words) in [("pause", "is paused"), ("stop -t 0", "is not running")] {
            host.docker_words(verb, &["box"])?;
            let said = host.docker_refuses("exec box true", &[])?;
            assert!(said.contains(words), "{said}");
        }
        Ok(())
    })
}

#[test]
fn terminals_have_a_size_take_signals_and_can_be_left() -> Result<()> {
    on_a_host(|host| {
        // Older command lines tell the size only after the start.
        let session = "trap 'exit 9' INT; until [ \"$(stty size)\" = '31 101' ]; do sleep 0.05; done; \
                       echo $TERM >/dev/tty; read word; echo \"<$word>\"; while :; do sleep 0.05; done";
        for line in [shell("run --rm -it").as_str(), "exec -it box sh -c"] {
            let mut talk = Talk::terminal(host, line, &[session])?;
            talk.until("xterm")?;
            talk.say("hello\r")?;
            talk.until("<hello>")?;
            talk.say("\x03")?;
            assert_eq!(talk.exit_code()?, Some(9), "{line}");
        }
        let line = shell("run -it --name left --detach-keys ctrl-a,d");
        let mut talk = Talk::terminal(
            host,
            &line,
            &["while sleep 0.1; do echo tick; done & read code; exit $code"],
        )?;
        talk.until("tick")?;
        talk.say("\x01d")?;
        talk.exit_code()?;
        shows(host, "/containers/left", "/State/Running", json!(true))?;
        let mut talk = Talk::terminal(host, "attach left", &[])?;
        talk.until("tick")?;
        talk.say("5\r")?;
        assert_eq!(talk.exit_code()?, Some(5));
        Ok(())
    })
}
