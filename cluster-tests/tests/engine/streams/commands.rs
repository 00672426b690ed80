//! `run`, `exec` and `attach` with Docker's CLI.

use super::talk::{Session, piped};
use super::{on_a_host, script, shell_args, wait_for_field};
use anyhow::Result;
use serde_json::json;

#[test]
fn bytes_and_exit_codes_pass_unchanged() -> Result<()> {
    on_a_host(|host| {
        let numbers = (0..1u64 << 19).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let data: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        for line in [shell_args("run --rm -i").as_str(), "exec -i box sh -c"] {
            let output = piped(host, line, &["cat; printf end >&2; exit 7"], &data)?;
            assert_eq!(String::from_utf8_lossy(&output.stderr), "end", "{line}");
            assert_eq!(output.status.code(), Some(7), "{line}");
            assert!(
                output.stdout == data,
                "{line}: {} bytes",
                output.stdout.len()
            );
            // The process exits long before its input ends.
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
            let output = piped(host, "start -ai stages", &[], word.as_bytes())?;
            assert_eq!(output.stdout, word.to_uppercase().as_bytes(), "{output:?}");
        }
        let failed = piped(host, &shell_args("run --entrypoint nothing"), &[], b"")?;
        assert_eq!(failed.status.code(), Some(127), "{failed:?}");
        Ok(())
    })
}

#[test]
fn exec_honors_its_options() -> Result<()> {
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
        // The exec inherits no descriptor from the supervisor. Descriptor 3 is opened by `ls`.
        assert_eq!(exec("-t", "echo $(ls /proc/self/fd)")?, "0 1 2 3");
        exec("", "mkfifo /tmp/fifo")?;
        exec("-d", "seq 100000; echo unheard >/tmp/fifo")?;
        assert_eq!(exec("", "timeout 60 cat /tmp/fifo")?, "unheard");
        // A child process that keeps stdout open does not block the client.
        assert_eq!(exec("", "sleep 1000000 & echo left")?, "left");
        for (line, code, expected) in [
            ("exec box nothing", 127, "executable file not found"),
            ("exec box /etc/passwd", 126, "permission denied"),
            ("exec -u who box true", 126, "unable to find user who"),
            ("exec -w tmp box true", 1, "absolute path"),
        ] {
            let output = piped(host, line, &[], b"")?;
            assert_eq!(output.status.code(), Some(code), "{output:?}");
            assert!(format!("{output:?}").contains(expected), "{output:?}");
        }
        for (verb, expected) in [("pause", "is paused"), ("stop -t 0", "is not running")] {
            host.docker_words(verb, &["box"])?;
            let text = host.docker_refuses("exec box true", &[])?;
            assert!(text.contains(expected), "{text}");
        }
        Ok(())
    })
}

#[test]
fn terminals_support_size_signals_and_detach() -> Result<()> {
    on_a_host(|host| {
        // Older CLIs send the terminal size only after the start.
        let session = "trap 'exit 9' INT; until [ \"$(stty size)\" = '31 101' ]; do sleep 0.05; done; \
                       echo $TERM >/dev/tty; read word; echo \"<$word>\"; while :; do sleep 0.05; done";
        for line in [shell_args("run --rm -it").as_str(), "exec -it box sh -c"] {
            let mut talk = Session::terminal(host, line, &[session])?;
            talk.read_until("xterm")?;
            talk.write("hello\r")?;
            talk.read_until("<hello>")?;
            talk.write("\x03")?;
            assert_eq!(talk.exit_code()?, Some(9), "{line}");
        }
        let line = shell_args("run -it --name left --detach-keys ctrl-a,d");
        let mut talk = Session::terminal(
            host,
            &line,
            &["while sleep 0.1; do echo tick; done & read code; exit $code"],
        )?;
        talk.read_until("tick")?;
        talk.write("\x01d")?;
        talk.exit_code()?;
        wait_for_field(host, "/containers/left", "/State/Running", json!(true))?;
        let mut talk = Session::terminal(host, "attach left", &[])?;
        talk.read_until("tick")?;
        talk.write("5\r")?;
        assert_eq!(talk.exit_code()?, Some(5));
        Ok(())
    })
}
