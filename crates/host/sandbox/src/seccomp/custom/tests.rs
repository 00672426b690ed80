use super::super::interpreter::run;
use super::super::names::{COMPAT, NATIVE, Table};
use super::super::profile;
use super::*;
use crate::container::capabilities::{Capability, DEFAULT};

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;

fn errno(number: i32) -> u32 {
    libc::SECCOMP_RET_ERRNO | number as u32
}

fn host(capabilities: CapabilitySet) -> Host {
    Host {
        capabilities,
        kernel: (5, 10),
    }
}

fn filter(rules: &str) -> Vec<libc::sock_filter> {
    let json = format!(r#"{{"defaultAction":"SCMP_ACT_ERRNO","syscalls":[{rules}]}}"#);
    parse(&json, &host(DEFAULT)).unwrap().program
}

fn call(program: &[libc::sock_filter], call: libc::c_long, args: &[u64]) -> u32 {
    run(program, NATIVE.arch, call as u32, args)
}

#[test]
fn rules_and_defaults_apply_and_newer_calls_return_enosys() {
    let program = filter(
        r#"{"names":["read","write","no_such_call"],"action":"SCMP_ACT_ALLOW"},
           {"name":"chdir","action":"SCMP_ACT_ERRNO","errnoRet":7},
           {"names":["mseal"],"action":"SCMP_ACT_KILL_PROCESS"}"#,
    );
    assert_eq!(call(&program, libc::SYS_read, &[]), ALLOW);
    assert_eq!(call(&program, libc::SYS_openat, &[]), errno(libc::EPERM));
    assert_eq!(call(&program, libc::SYS_chdir, &[]), errno(7));
    assert_eq!(call(&program, 462, &[]), libc::SECCOMP_RET_KILL_PROCESS);
    assert_eq!(call(&program, 463, &[]), ENOSYS);
    assert_eq!(call(&program, 0x4000_0000, &[]), ENOSYS);
    assert_eq!(run(&program, COMPAT.arch, 0, &[]), ENOSYS);
    let json = r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":
        [{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO","errnoRet":1}]}"#;
    let open = parse(json, &host(DEFAULT)).unwrap().program;
    assert_eq!(call(&open, libc::SYS_mkdirat, &[]), errno(1));
    assert_eq!(call(&open, libc::SYS_read, &[]), ALLOW);
    assert_eq!(call(&open, 5000, &[]), ALLOW);
}

fn check(op: &str, value: u64, value_two: u64, argument: u64) -> bool {
    let program = filter(&format!(
        r#"{{"names":["personality"],"action":"SCMP_ACT_ALLOW","args":
            [{{"index":2,"op":"{op}","value":{value},"valueTwo":{value_two}}}]}}"#
    ));
    call(&program, libc::SYS_personality, &[0, 0, argument]) == ALLOW
}

#[test]
fn comparisons_use_all_64_bits() {
    let numbers = [0, 1, 7, 1 << 32, (1 << 32) + 7, u64::MAX - 1, u64::MAX];
    for a in numbers {
        for b in numbers {
            assert_eq!(check("SCMP_CMP_EQ", b, 0, a), a == b, "{a} {b}");
            assert_eq!(check("SCMP_CMP_NE", b, 0, a), a != b, "{a} {b}");
            assert_eq!(check("SCMP_CMP_LT", b, 0, a), a < b, "{a} {b}");
            assert_eq!(check("SCMP_CMP_LE", b, 0, a), a <= b, "{a} {b}");
            assert_eq!(check("SCMP_CMP_GT", b, 0, a), a > b, "{a} {b}");
            assert_eq!(check("SCMP_CMP_GE", b, 0, a), a >= b, "{a} {b}");
            let masked = check("SCMP_CMP_MASKED_EQ", b, 7, a);
            assert_eq!(masked, a & b == 7, "{a} {b}");
        }
    }
}

#[test]
fn conditions_are_anded_unless_they_share_an_argument() {
    let program = filter(
        r#"{"names":["socket"],"action":"SCMP_ACT_ALLOW","args":
             [{"index":0,"op":"SCMP_CMP_EQ","value":2},{"index":1,"op":"SCMP_CMP_EQ","value":1}]},
           {"names":["socket"],"action":"SCMP_ACT_ALLOW","args":
             [{"index":0,"op":"SCMP_CMP_EQ","value":10},{"index":0,"op":"SCMP_CMP_EQ","value":16}]},
           {"names":["chdir"],"action":"SCMP_ACT_TRAP","args":[{"index":0,"op":"SCMP_CMP_NE","value":1}]},
           {"names":["chdir"],"action":"SCMP_ACT_ALLOW"}"#,
    );
    let socket = |a, b| call(&program, libc::SYS_socket, &[a, b]) == ALLOW;
    assert!(socket(2, 1) && socket(10, 5) && socket(16, 5));
    assert!(!socket(2, 2) && !socket(1, 1));
    // A rule without conditions overrides the others, as in libseccomp.
    assert_eq!(call(&program, libc::SYS_chdir, &[0]), ALLOW);
}

#[test]
fn rules_are_chosen_by_architecture_capabilities_and_kernel() {
    let applies = |scope: &str, capabilities| {
        let json = format!(
            r#"{{"defaultAction":"SCMP_ACT_ERRNO","syscalls":
                [{{"names":["mount"],"action":"SCMP_ACT_ALLOW",{scope}}}]}}"#
        );
        let program = parse(&json, &host(capabilities)).unwrap().program;
        call(&program, libc::SYS_mount, &[]) == ALLOW
    };
    let admin = CapabilitySet::of(&[Capability::SysAdmin]);
    let by_admin = r#""includes":{"caps":["CAP_SYS_ADMIN"]}"#;
    assert!(applies(by_admin, admin) && !applies(by_admin, DEFAULT));
    let not_admin = r#""excludes":{"caps":["CAP_SYS_ADMIN"]}"#;
    assert!(!applies(not_admin, admin) && applies(not_admin, DEFAULT));
    assert!(!applies(r#""includes":{"arches":["s390x"]}"#, DEFAULT));
    let native = format!(r#""includes":{{"arches":["s390x","{ARCHITECTURE}"]}}"#);
    assert!(applies(&native, DEFAULT));
    let not_native = format!(r#""excludes":{{"arches":["{ARCHITECTURE}"]}}"#);
    assert!(!applies(&not_native, DEFAULT));
    assert!(applies(r#""includes":{"minKernel":"5.10"}"#, DEFAULT));
    assert!(!applies(r#""includes":{"minKernel":"5.11"}"#, DEFAULT));
    assert!(!applies(r#""excludes":{"minKernel":"4.8"}"#, DEFAULT));
    assert!(applies(
        r#""includes":null,"excludes":{},"args":null,"comment":"x""#,
        DEFAULT
    ));
}

#[test]
fn dockers_default_profile_as_json_makes_the_same_filter() {
    let default = super::super::default::compile(DEFAULT);
    let lists = [profile::ALLOWED, profile::ALLOWED_NATIVE, "chroot"];
    let plain: Vec<&str> = lists.into_iter().flat_map(str::split_whitespace).collect();
    let (native, compat) = ABIS;
    let json = serde_json::json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": 1,
        "archMap": [{"architecture": native, "subArchitectures": [compat, X32]}],
        "syscalls": [
            {"names": plain, "action": "SCMP_ACT_ALLOW"},
            {"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38,
                "excludes": {"caps": ["CAP_SYS_ADMIN"]}},
            {"names": ["clone"], "action": "SCMP_ACT_ALLOW", "args":
                [{"index": 0, "value": 2114060288, "op": "SCMP_CMP_MASKED_EQ"}]},
            {"names": ["personality"], "action": "SCMP_ACT_ALLOW",
                "args": [{"index": 0, "value": 0, "op": "SCMP_CMP_EQ"}]},
            {"names": ["personality"], "action": "SCMP_ACT_ALLOW",
                "args": [{"index": 0, "value": 8, "op": "SCMP_CMP_EQ"}]},
            {"names": ["socket"], "action": "SCMP_ACT_ALLOW",
                "args": [{"index": 0, "value": 38, "op": "SCMP_CMP_LT"}]},
        ],
    });
    let custom = parse(&json.to_string(), &host(DEFAULT)).unwrap().program;
    for (table, bit) in [(&NATIVE, 0), (&NATIVE, 0x4000_0000), (&COMPAT, 0)] {
        let socket = table.numbers().near("socket").unwrap();
        for number in 0..1000 {
            for argument in [0, 8, 38, libc::CLONE_NEWUSER as u64, 0x4_0000] {
                let result = |program| run(program, table.arch, number | bit, &[argument]);
                // This shortened profile differs only for families from 39 on.
                if number != socket || argument <= 38 {
                    let which = (table.arch, number | bit, argument);
                    assert_eq!(result(&custom), result(&default), "{which:x?}");
                }
            }
        }
    }
}

fn number(table: &Table, name: &str) -> u32 {
    table.numbers().near(name).unwrap()
}

#[test]
fn compat_calls_are_allowed_only_if_the_profile_lists_the_abi() {
    let (native, compat) = ABIS;
    let program = |abis: serde_json::Value| {
        let mut json = serde_json::json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls":
            [{"names": ["mkdir", "mkdirat", "socket"], "action": "SCMP_ACT_ERRNO", "errnoRet": 7}]});
        let object = json.as_object_mut().unwrap();
        object.extend(abis.as_object().unwrap().clone());
        parse(&json.to_string(), &host(DEFAULT)).unwrap().program
    };
    let compat_call = |program: &[libc::sock_filter], name, args: &[u64]| {
        run(program, COMPAT.arch, number(&COMPAT, name), args)
    };
    for without in [
        serde_json::json!({}),
        serde_json::json!({"architectures": [native]}),
        serde_json::json!({"archMap": [{"architecture": "SCMP_ARCH_S390X", "subArchitectures": [compat]}]}),
    ] {
        let program = program(without);
        assert_eq!(compat_call(&program, "read", &[]), ENOSYS);
        // An x32 number must not bypass the rules.
        let x32 = 0x4000_0000 | number(&NATIVE, "mkdirat");
        assert_eq!(run(&program, NATIVE.arch, x32, &[]), ENOSYS);
    }
    let program = program(serde_json::json!({"architectures": [native, compat]}));
    assert_eq!(compat_call(&program, "read", &[]), ALLOW);
    assert_eq!(compat_call(&program, "mkdir", &[]), errno(7));
    assert_eq!(compat_call(&program, "socket", &[]), errno(7));
    #[cfg(target_arch = "x86_64")]
    {
        // Old C libraries use socketcall.
        assert_eq!(compat_call(&program, "socketcall", &[1]), errno(7));
        assert_eq!(compat_call(&program, "socketcall", &[2]), ALLOW);
    }
}

#[test]
fn invalid_profiles_are_rejected() {
    let refused = |json: &str| compile(json, DEFAULT).err().expect("it is refused");
    let cases = [
        ("{", "EOF while parsing"),
        ("{}", "missing field `defaultAction`"),
        (r#"{"defaultAction":"ALLOW"}"#, "unknown action \"ALLOW\""),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","architectures":["SCMP_ARCH_X86"],"archMap":[{"architecture":"SCMP_ARCH_X86"}]}"#,
            "'architectures' and 'archMap' were specified",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"name":"read","names":["write"],"action":"SCMP_ACT_KILL"}]}"#,
            "'name' and 'names' were specified",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["read"],"action":"SCMP_ACT_NOTIFY"}]}"#,
            "SCMP_ACT_NOTIFY is not supported",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["read"],"action":"SCMP_ACT_KILL","args":[{"index":6,"op":"SCMP_CMP_EQ"}]}]}"#,
            "no argument 6",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","syscals":[{"names":["mkdir"],"action":"SCMP_ACT_ERRNO"}]}"#,
            "unknown field `syscals`, expected one of",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir"],"action":"SCMP_ACT_ERRNO","argz":[]}]}"#,
            "unknown field `argz`",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","architectures":["X86"]}"#,
            "unknown architecture \"X86\"",
        ),
        (
            r#"{"defaultAction":"SCMP_ACT_ALLOW","flags":["FAST"]}"#,
            "unknown flag \"FAST\"",
        ),
    ];
    for (json, expected) in cases {
        let error = refused(json);
        assert!(error.starts_with("invalid seccomp profile: "), "{error}");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn files_saved_on_windows_are_read() {
    let json = "{\r\n\"defaultAction\": \"SCMP_ACT_ALLOW\" }\r\n";
    let marked = format!("\u{feff}{json}");
    let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    let files: [Vec<u8>; 4] = [
        json.into(),
        marked.clone().into(),
        wide(u16::to_le_bytes),
        wide(u16::to_be_bytes),
    ];
    for file in files {
        let text = profile_text(&file).unwrap();
        assert!(compile(&text, DEFAULT).is_ok(), "{file:?}");
    }
    assert!(compile(&marked, DEFAULT).is_ok());
    for wrong in [&b"\x80"[..], b"\xff\xfe{", b"\xff\xfe\x00\xdc"] {
        let error = profile_text(wrong).unwrap_err();
        assert!(error.ends_with("save the file as UTF-8"), "{error}");
    }
}
