//! Parses seccomp profiles in Docker's JSON format and selects the rules that apply to a container.
//!
//! 32-bit programs run if the profile names their architecture. System calls of other architectures return ENOSYS.

mod document;

use super::rules::{self, Abis, Alternative, Comparison, Condition, Rules};
use super::{Filter, SPEC_ALLOW};
use crate::container::capabilities::{self, CapabilitySet};
use crate::kernel;
use document::{Arg, Profile, Rule, Scope};

/// The native architecture's name in `includes` and `excludes`.
#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: &str = "amd64";
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: &str = "arm64";

/// The names of the native architecture and its 32-bit counterpart in `architectures` and `archMap`.
#[cfg(target_arch = "x86_64")]
const ABIS: (&str, &str) = ("SCMP_ARCH_X86_64", "SCMP_ARCH_X86");
#[cfg(target_arch = "aarch64")]
const ABIS: (&str, &str) = ("SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM");
const X32: &str = "SCMP_ARCH_X32";
/// All architectures that a profile may name. Portable profiles name many.
const ARCHITECTURES: [&str; 23] = [
    "SCMP_ARCH_X86_64",
    "SCMP_ARCH_X86",
    "SCMP_ARCH_AARCH64",
    "SCMP_ARCH_ARM",
    "SCMP_ARCH_LOONGARCH64",
    "SCMP_ARCH_M68K",
    "SCMP_ARCH_MIPS",
    "SCMP_ARCH_MIPS64",
    "SCMP_ARCH_MIPS64N32",
    "SCMP_ARCH_MIPSEL",
    "SCMP_ARCH_MIPSEL64",
    "SCMP_ARCH_MIPSEL64N32",
    "SCMP_ARCH_PARISC",
    "SCMP_ARCH_PARISC64",
    "SCMP_ARCH_PPC",
    "SCMP_ARCH_PPC64",
    "SCMP_ARCH_PPC64LE",
    "SCMP_ARCH_RISCV64",
    "SCMP_ARCH_S390",
    "SCMP_ARCH_S390X",
    "SCMP_ARCH_SH",
    "SCMP_ARCH_SHEB",
    X32,
];

/// `SECCOMP_FILTER_FLAG_LOG`: actions other than allowing are logged.
const LOG: libc::c_ulong = 1 << 1;

/// The properties that select rules.
struct Host {
    capabilities: CapabilitySet,
    kernel: (u32, u32),
}

/// Compiles a profile for a container with these capabilities. The error is a message for the user.
pub(crate) fn compile(json: &str, capabilities: CapabilitySet) -> Result<Filter, String> {
    let host = Host {
        capabilities,
        kernel: kernel::running(),
    };
    // A profile that a client sends as text, or that a container has stored, may begin with its file's byte-order mark.
    let json = json.trim_start_matches('\u{feff}');
    parse(json, &host).map_err(|text| format!("invalid seccomp profile: {text}"))
}

/// Decodes a profile file as UTF-8 or UTF-16, which Windows editors also use.
///
/// # Errors
/// Returns a message for the user if the file is in neither encoding.
pub fn profile_text(bytes: &[u8]) -> Result<String, String> {
    notation::text::decode(bytes).map_err(|why| format!("invalid seccomp profile: {why}"))
}

fn parse(json: &str, host: &Host) -> Result<Filter, String> {
    let profile: Profile = serde_json::from_str(json).map_err(|error| error.to_string())?;
    let both = |a: &str, b: &str| {
        format!("'{a}' and '{b}' were specified in the seccomp profile, use either '{a}' or '{b}'")
    };
    let given = |list: bool, map: bool| list && map;
    if given(
        profile
            .architectures
            .as_ref()
            .is_some_and(|a| !a.is_empty()),
        profile.arch_map.as_ref().is_some_and(|a| !a.is_empty()),
    ) {
        return Err(both("architectures", "archMap"));
    }
    if !profile.listener_path.is_empty() {
        return Err("a listener (listenerPath) is not supported".into());
    }
    if profile.default_errno.is_some() && profile.default_errno_ret.is_none() {
        return Err(
            "\"defaultErrno\" is specific to Podman: write the number as \"defaultErrnoRet\""
                .into(),
        );
    }
    let default = action(&profile.default_action, profile.default_errno_ret)?;
    let mut rules = Rules::new(default, abis(&profile)?);
    for rule in profile.syscalls.iter().flatten() {
        let names: Vec<&str> = match (&rule.names, rule.name.as_str()) {
            (Some(names), "") => names.iter().map(String::as_str).collect(),
            (Some(names), name) if names.is_empty() => vec![name],
            (None, name) if !name.is_empty() => vec![name],
            (Some(_), _) => return Err(both("name", "names")),
            (None, _) => return Err("a rule of the profile names no system call".into()),
        };
        // Record the names even if the rule does not apply.
        names.iter().for_each(|name| rules.know(name));
        if rule.errno.is_some() && rule.errno_ret.is_none() {
            return Err("\"errno\" is specific to Podman: write the number as \"errnoRet\"".into());
        }
        let action = action(&rule.action, rule.errno_ret)?;
        let alternatives = alternatives(rule.args.as_deref().unwrap_or_default(), action)?;
        if holds(rule, host)? {
            names.iter().for_each(|name| rules.add(name, &alternatives));
        }
    }
    Ok(Filter {
        program: rules::compile(&rules)?,
        flags: flags(profile.flags.as_deref())?,
    })
}

/// The enabled architectures. In `archMap`, only the native architecture's entry counts.
fn abis(profile: &Profile) -> Result<Abis, String> {
    let (native, compat) = ABIS;
    let map = profile.arch_map.iter().flatten();
    let below = map
        .filter(|entry| entry.architecture == native)
        .flat_map(|entry| entry.sub_architectures.iter().flatten());
    let named: Vec<&str> = profile
        .architectures
        .iter()
        .flatten()
        .chain(below)
        .map(String::as_str)
        .collect();
    if let Some(unknown) = named.iter().find(|name| !ARCHITECTURES.contains(name)) {
        return Err(format!("unknown architecture \"{unknown}\""));
    }
    Ok(Abis {
        compat: named.contains(&compat),
        x32: named.contains(&X32),
    })
}

/// Parses the flags. As in runc, the default does not let the filter enable speculative store bypass mitigation.
fn flags(names: Option<&[String]>) -> Result<libc::c_ulong, String> {
    let Some(names) = names else {
        return Ok(SPEC_ALLOW);
    };
    names.iter().try_fold(0, |flags, name| match name.as_str() {
        "SECCOMP_FILTER_FLAG_LOG" => Ok(flags | LOG),
        "SECCOMP_FILTER_FLAG_SPEC_ALLOW" => Ok(flags | SPEC_ALLOW),
        // A container's first process has one thread when it gets the filter.
        "SECCOMP_FILTER_FLAG_TSYNC" => Ok(flags),
        other => Err(format!("unknown flag \"{other}\"")),
    })
}

/// The filter's return value for an action.
fn action(name: &str, errno: Option<u32>) -> Result<u32, String> {
    let data = |default: i32| errno.unwrap_or(default as u32) & libc::SECCOMP_RET_DATA;
    Ok(match name {
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => libc::SECCOMP_RET_KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => libc::SECCOMP_RET_KILL_PROCESS,
        "SCMP_ACT_TRAP" => libc::SECCOMP_RET_TRAP,
        "SCMP_ACT_ERRNO" => libc::SECCOMP_RET_ERRNO | data(libc::EPERM),
        "SCMP_ACT_TRACE" => libc::SECCOMP_RET_TRACE | data(libc::EPERM),
        "SCMP_ACT_ALLOW" => libc::SECCOMP_RET_ALLOW,
        "SCMP_ACT_LOG" => libc::SECCOMP_RET_LOG,
        "SCMP_ACT_NOTIFY" => return Err("the action SCMP_ACT_NOTIFY is not supported".into()),
        other => return Err(format!("unknown action \"{other}\"")),
    })
}

/// All conditions must be met. As in runc, if an argument is named twice, each condition is a separate alternative.
fn alternatives(args: &[Arg], action: u32) -> Result<Vec<Alternative>, String> {
    let conditions: Vec<Condition> = args.iter().map(condition).collect::<Result<_, _>>()?;
    let twice = (0..args.len()).any(|i| args[..i].iter().any(|arg| arg.index == args[i].index));
    let groups: Vec<Vec<Condition>> = match twice {
        true => conditions.into_iter().map(|c| vec![c]).collect(),
        false => vec![conditions],
    };
    let alternative = |conditions| Alternative { conditions, action };
    Ok(groups.into_iter().map(alternative).collect())
}

fn condition(arg: &Arg) -> Result<Condition, String> {
    if arg.index > 5 {
        return Err(format!("a system call has no argument {}", arg.index));
    }
    let (comparison, value) = match arg.op.as_str() {
        "SCMP_CMP_NE" => (Comparison::NotEqual, arg.value),
        "SCMP_CMP_LT" => (Comparison::Less, arg.value),
        "SCMP_CMP_LE" => (Comparison::LessOrEqual, arg.value),
        "SCMP_CMP_EQ" => (Comparison::Equal, arg.value),
        "SCMP_CMP_GE" => (Comparison::GreaterOrEqual, arg.value),
        "SCMP_CMP_GT" => (Comparison::Greater, arg.value),
        "SCMP_CMP_MASKED_EQ" => (Comparison::Masked(arg.value), arg.value_two),
        other => return Err(format!("unknown comparison \"{other}\"")),
    };
    Ok(Condition {
        argument: arg.index,
        comparison,
        value,
    })
}

/// Whether a rule applies, following Docker's semantics for `includes` and `excludes`.
fn holds(rule: &Rule, host: &Host) -> Result<bool, String> {
    let none = Scope::default();
    let includes = rule.includes.as_ref().unwrap_or(&none);
    let excludes = rule.excludes.as_ref().unwrap_or(&none);
    let arch = |scope: &Scope| {
        let list = scope.arches.as_deref().unwrap_or_default();
        (!list.is_empty()).then(|| list.iter().any(|name| name == ARCHITECTURE))
    };
    let has = |name: &String| {
        capabilities::by_name(name).is_some_and(|set| host.capabilities.0 & set.0 != 0)
    };
    let mut caps = includes.caps.iter().flatten();
    let mut not_caps = excludes.caps.iter().flatten();
    Ok(arch(includes) != Some(false)
        && arch(excludes) != Some(true)
        && caps.all(has)
        && !not_caps.any(has)
        && kernel(includes, host)? != Some(false)
        && kernel(excludes, host)? != Some(true))
}

/// Whether the running kernel meets the scope's minimum version, if it has one.
fn kernel(scope: &Scope, host: &Host) -> Result<Option<bool>, String> {
    let Some(text) = scope.min_kernel.as_deref().filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let wanted =
        kernel::version(text).ok_or_else(|| format!("invalid kernel version \"{text}\""))?;
    Ok(Some(host.kernel >= wanted))
}

#[cfg(test)]
mod tests;
