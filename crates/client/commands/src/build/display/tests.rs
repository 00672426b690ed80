use super::*;
use buildkit::proto::{Timestamp, Vertex, VertexLog};
use test_support::Output;

/// One step runs and prints output, while another is cached.
fn play(mode: Progress) -> (Display, Output) {
    let said = Output::default();
    let mut display = Display::new(
        &Console::new(std::io::sink(), said.clone()),
        mode,
        vec!["web".into(), "db".into()],
    );
    let at = |seconds| Some(Timestamp { seconds, nanos: 0 });
    for (build, name, output) in [
        (0, "[2/2] RUN make", "1%\r99%\r\nsh: cc\r: not found\nha"),
        (1, "[1/1] COPY a /", ""),
        (0, "[2/2] RUN make", "lf\n\x1b[1mend"),
    ] {
        let vertex = Vertex {
            digest: "d".into(),
            name: name.into(),
            started: at(1),
            cached: build == 1,
            ..Vertex::default()
        };
        let log = VertexLog {
            vertex: "d".into(),
            timestamp: at(3),
            stream: 1,
            msg: output.into(),
        };
        display.show(
            build,
            StatusResponse {
                vertexes: vec![vertex],
                logs: vec![log],
                ..StatusResponse::default()
            },
        );
        display.print_pending(true);
    }
    (display, said)
}

#[test]
fn a_log_says_whose_lines_follow() {
    let (mut display, said) = play(Progress::Auto);
    let expected = "\
#1 [web 2/2] RUN make
#1 2.000 99%
#1 2.000 sh: cc^M: not found
#1 ...

#2 [db 1/1] COPY a /
#2 CACHED

#1 [web 2/2] RUN make
#1 2.000 half
";
    assert_eq!(said.text(), expected);
    display.finish("CANCELED");
    assert!(said.text().ends_with("end\n#1 CANCELED\n\n"));
}

#[test]
fn a_small_terminal_shows_what_runs() {
    let (display, _) = play(Progress::Tty);
    let lines = tty::frame(&display.steps, Duration::from_secs(2), None, (5, 30));
    let lines: Vec<&str> = lines.iter().map(|(_, line)| line.as_str()).collect();
    assert_eq!(lines[0], "[+] Building 2.0s (1/2) ");
    assert!(lines[1].starts_with(" => [web 2/2] RUN make ") && lines[1].len() == 29);
    assert_eq!(lines[2..], [" => => # half", " => => # end"]);
}
