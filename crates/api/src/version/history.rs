//! How the fields of responses differ between API versions, after moby's `api/docs/CHANGELOG.md` and its routers.
//!
//! Handlers write the fields of the newest version, and those of 1.50. As in Docker, a setting that a later version
//! added is shown to every version: clients send it back, and those that pin 1.24, such as Traefik, read such fields.

use Former::{CopyOf, Json};
use Rule::{Added, Before, Removed};

/// What happened to a field in version 1.N.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// Earlier versions lack it.
    Added(u32),
    /// The versions from this one to 1.49 lack it. Those from 1.50 on keep all that Starling 0.2.0 answered.
    Removed(u32),
    /// Earlier versions have it, with this value unless the handler wrote one.
    Before(u32, Former),
}

/// The value of a field that only earlier versions have.
#[derive(Clone, Copy)]
pub(super) enum Former {
    Json(&'static str),
    /// The value at a path below the field's object, if there is one.
    CopyOf(&'static str),
}

/// A path below an object, the names of fields there, and their rule. Rows apply in order, and none removes
/// what another one adds.
pub(super) type Row = (&'static str, &'static str, Rule);

/// The objects in the response of the route with this name: their paths and their rows.
pub(super) fn of_route(name: &str) -> &'static [(&'static str, &'static [Row])] {
    match name {
        "system.info" => &[("", INFO)],
        "system.disk_usage" => &[
            ("Images.*", LISTED_IMAGE),
            ("Containers.*", LISTED_CONTAINER),
            ("BuildCache.*", CACHE_RECORD),
        ],
        "container.list" => &[("*", LISTED_CONTAINER)],
        "container.inspect" => &[("", CONTAINER)],
        "container.stats" => &[("", STATS)],
        "image.list" => &[("*", LISTED_IMAGE)],
        "image.inspect" => &[("", IMAGE)],
        "service.list" => &[("*.Spec", SERVICE_SPEC), ("*.PreviousSpec", SERVICE_SPEC)],
        "service.inspect" => &[("Spec", SERVICE_SPEC), ("PreviousSpec", SERVICE_SPEC)],
        "task.list" => &[("*.Spec", TASK_SPEC)],
        "task.inspect" => &[("Spec", TASK_SPEC)],
        _ => &[],
    }
}

const NULL: Former = Json("null");
const FALSE: Former = Json("false");
const EMPTY: Former = Json("\"\"");

#[rustfmt::skip]
const INFO: &[Row] = &[
    ("", "DiscoveredDevices", Added(50)),
    ("", "FirewallBackend", Added(49)),
    ("ContainerdCommit", "Expected", Before(49, CopyOf("ID"))),
    ("RuncCommit", "Expected", Before(49, CopyOf("ID"))),
    ("InitCommit", "Expected", Before(49, CopyOf("ID"))),
    ("RegistryConfig", "AllowNondistributableArtifactsCIDRs AllowNondistributableArtifactsHostnames", Before(49, NULL)),
    ("", "CDISpecDirs", Added(44)),
    ("Runtimes.*", "status", Added(44)),
    ("", "KernelMemory KernelMemoryTCP", Before(42, FALSE)),
];

const STATS: &[Row] = &[("", "os_type", Added(52))];

const CACHE_RECORD: &[Row] = &[
    ("", "Parent", Before(42, CopyOf("Parents.0"))),
    ("", "Parent", Before(42, EMPTY)),
    ("", "Parents", Added(42)),
];

const LISTED_CONTAINER: &[Row] = &[
    ("", "Health", Added(52)),
    ("HostConfig", "Annotations", Added(46)),
    ("NetworkSettings.Networks.*", "DNSNames", Added(44)),
];

#[rustfmt::skip]
const CONTAINER: &[Row] = &[
    ("NetworkSettings.Networks.*", "DNSNames", Added(44)),
    ("HostConfig", "KernelMemory KernelMemoryTCP", Before(42, Json("0"))),
];

const LISTED_IMAGE: &[Row] = &[("", "VirtualSize", Before(44, CopyOf("Size")))];

#[rustfmt::skip]
const IMAGE: &[Row] = &[
    ("Config", "Cmd Entrypoint Env Labels OnBuild Volumes", Before(52, NULL)),
    ("Config", "User WorkingDir", Before(52, EMPTY)),
    ("Config", "Hostname Domainname Image", Before(50, EMPTY)),
    ("Config", "AttachStdin AttachStdout AttachStderr Tty OpenStdin StdinOnce", Before(50, FALSE)),
    ("", "ContainerConfig", Removed(45)),
    ("", "Container", Before(45, EMPTY)),
    ("", "VirtualSize", Before(44, CopyOf("Size"))),
    ("", "Created", Before(44, Json("\"0001-01-01T00:00:00Z\""))),
];

#[rustfmt::skip]
const SERVICE_SPEC: &[Row] = &[
    ("TaskTemplate.Resources", "SwapBytes MemorySwappiness", Added(52)),
    ("", "Networks", Before(44, CopyOf("TaskTemplate.Networks"))),
];

const TASK_SPEC: &[Row] = &[("Resources", "SwapBytes MemorySwappiness", Added(52))];
