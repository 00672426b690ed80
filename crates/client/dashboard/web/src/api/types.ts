// The fields of the API that the dashboard reads. A field is optional if the daemon omits it, or hides it from a role.

export type Labels = Record<string, string>;

interface Stored {
  ID: string;
  Version: { Index: number };
  CreatedAt: string;
  UpdatedAt: string;
}

export interface Resources {
  NanoCPUs?: number;
  MemoryBytes?: number;
}

export interface TaskSpec {
  ContainerSpec?: {
    Image?: string;
    TTY?: boolean;
    Mounts?: { Type?: string; Source?: string; Target?: string }[];
    Secrets?: { SecretID: string }[];
  };
  Resources?: { Limits?: Resources; Reservations?: Resources };
  Placement?: { Constraints?: string[]; Platforms?: { Architecture?: string; OS?: string }[] };
  Networks?: { Target: string }[];
  RestartPolicy?: { Condition?: string };
  ForceUpdate?: number;
}

export interface ServiceSpec {
  Name: string;
  Labels?: Labels | null;
  TaskTemplate: TaskSpec;
  Mode: {
    Replicated?: { Replicas?: number };
    Global?: object;
    ReplicatedJob?: { MaxConcurrent?: number; TotalCompletions?: number };
    GlobalJob?: object;
  };
  Starling?: {
    Stopped?: object | null;
    Schedule?: { Cron: string; TimeZone?: string };
    SecretEnv?: { SecretID: string }[];
  };
}

export interface Service extends Stored {
  Spec: ServiceSpec;
  PreviousSpec?: ServiceSpec;
  Endpoint?: {
    Ports?: { Protocol?: string; TargetPort?: number; PublishedPort?: number }[];
    VirtualIPs?: { NetworkID?: string }[];
  };
  UpdateStatus?: { State?: string; StartedAt?: string; CompletedAt?: string; Message?: string };
  JobStatus?: { JobIteration: { Index?: number }; LastExecution: string };
  Starling?: {
    Revision: number;
    Canary?: string;
    Schedule?: { NextRun?: string; LastRun?: { StartedAt: string; State: string } };
  };
}

export interface ApiTask extends Stored {
  Spec: TaskSpec;
  ServiceID?: string;
  Slot?: number;
  NodeID?: string;
  DesiredState?: string;
  JobIteration?: { Index?: number };
  Status: {
    Timestamp: string;
    State?: string;
    Err?: string;
    Reason?: string;
    Unready?: boolean;
    ContainerStatus?: { ContainerID: string };
  };
}

export interface NodeSpec {
  Labels?: Labels | null;
  Role?: string;
  Availability?: string;
  Starling?: { Drain?: { Parallelism: number; Order: string } | null };
}

export interface Node extends Stored {
  Spec: NodeSpec;
  Description?: {
    Hostname?: string;
    Platform?: { Architecture?: string; OS?: string };
    Resources?: Resources;
    Engine?: { EngineVersion?: string };
  };
  Status: { State?: string; Message?: string; Addr?: string };
  ManagerStatus?: { Leader?: boolean; Reachability?: string; Starling?: { Locked: boolean } };
}

export interface Network {
  Id: string;
  Name: string;
  Driver: string;
  Scope: string;
  Internal: boolean;
  Attachable: boolean;
  Ingress: boolean;
  IPAM?: { Config?: { Subnet?: string }[] | null };
  Options?: Labels | null;
  Labels?: Labels | null;
}

export interface Secret extends Stored {
  Spec: { Name: string; Labels?: Labels | null };
}

export interface VolumeBackups {
  Requested?: string;
  Run?: { ID: string; Phase?: string };
  LastGood?: { Run: string; Time: string };
  /** If `LastGood` has the same run, only pruning failed. */
  Failure?: { Run: string; Error: string };
  Damage?: string;
  Checks?: { Passed?: string; Restored?: string; Error?: string; Overdue?: boolean };
  ShrunkFrom?: string;
  Overdue?: boolean;
}

export interface StandbyMember {
  NodeID: string;
  Host: string;
  /** Nanoseconds; absent without a complete copy. */
  Age?: number;
  InStep?: boolean;
}

export interface VolumeStandbys {
  Sync?: string;
  Members: StandbyMember[];
  Failover?: { To: string; Phase: string };
}

export interface Claim {
  Volume: string;
  NodeID: string;
  Host: string;
  Status: string;
  Service: string;
  /** Those that mount it. */
  Services?: string[];
  Local: boolean;
  Move?: { To: string; Phase: string; Error?: string };
  Backups?: VolumeBackups;
  Standbys?: VolumeStandbys;
  Unprotected?: boolean;
}

export interface VolumeList {
  Volumes: { Name: string; Driver: string; Labels: Labels | null }[] | null;
  Warnings: string[] | null;
  Starling?: { Claims: Claim[]; Copies?: VolumeCopy[] };
}

export interface VolumeCopy {
  Name: string;
  Volume: string;
  /** `claimed`, `retired`, `released` or `unclaimed`. */
  State: string;
  NodeID: string;
  Host: string;
  Local: boolean;
  /** Negative until the node has measured it. */
  Size: number;
}

export interface ServiceRefusals {
  Service: string;
  Change?: string;
  Exec?: string;
}

export interface ClusterEvent {
  Type: string;
  Action: string;
  Actor: { ID: string; Attributes?: Labels | null };
  timeNano: number;
  Starling?: { Index?: number };
}

export interface Difference {
  Path: string;
  Old: unknown;
  New: unknown;
}

export interface Revision {
  Number: number;
  CreatedAt: string;
  Cause: string;
  Spec: ServiceSpec;
  User?: string;
  ImageID?: string;
}

export interface PlannedTask {
  ServiceName: string;
  Slot: number;
  NodeID?: string;
}

export interface DryRun {
  Version: number;
  Diff: Difference[];
  Start: PlannedTask[];
  Stop: PlannedTask[];
  Replace: { Old: PlannedTask; NewNodeID?: string }[];
  Unplaced: (PlannedTask & { Reason: string })[];
  Unchanged?: number;
  Notes: string[];
  Fails?: boolean;
}

export interface Problem {
  ID: string;
  Kind: string;
  Severity: string;
  Problem: string;
  Remedy: string;
  Stack?: string;
  Service?: string;
  Volume?: string;
  NodeID?: string;
  Since?: string;
}

export interface ProblemList {
  /** The most severe first. */
  Problems: Problem[];
  Omitted?: number;
}

export interface Diagnosis {
  Hosts: string[];
  Checked: string[];
  NotChecked: string[];
  /** Those with an ID are from the list of problems. */
  Findings: { ID?: string; Severity: string; Problem: string; Remedy: string }[];
  Notes?: { ID?: string; Problem: string; Remedy: string }[];
}

export interface HostLoss {
  NodeID: string;
  Host: string;
  Effects: { Kind: string; Stack?: string; NeedsPerson: boolean; Summary: string; Reason: string; Remedy?: string }[];
  Omitted?: number;
}

export interface WhatIf {
  Hosts: HostLoss[];
  Notes?: string[];
}

export interface NodeUsage {
  NodeID: string;
  MemoryTotal: number;
  MemoryAvailable: number;
  DiskTotal: number;
  DiskAvailable: number;
}

export interface Relocation {
  Volume: string;
  At: string;
  Kind: string;
  From: string;
  To: string;
  Reason: string;
  /** Nanoseconds. */
  Pause?: number;
  Loss: string;
}

export interface Backups {
  Schedule: { Destination: string } | null;
  NextRun?: string;
  LastRun?: { EndedAt: string; Error?: string };
  LastGood?: string;
}

export interface Distribution {
  Descriptor: { digest?: string };
  Platforms?: { architecture: string; os: string }[] | null;
}

export interface Stats {
  read: string;
  preread: string;
  cpu_stats: { cpu_usage: { total_usage: number } };
  precpu_stats: { cpu_usage: { total_usage: number } };
  memory_stats: { usage?: number; stats?: Record<string, number> };
}

export interface HttpRoute {
  URL: string;
  Key: string;
  Host: string;
  ServiceID: string;
  ServiceName: string;
  Stack?: string;
  Options: { Redirect?: string };
  Ready: number;
  Error?: string;
  Certificate?: { Source: string; ExpiresAt?: string; Problem?: string; RetryAt?: string };
}

export interface Traffic {
  Since: string;
  Time: string;
  LatencyBounds: number[];
  Routes: { ServiceName: string; Route: string; Responses: number[]; Latency: number[] }[] | null;
  Unanswered?: { ID: string; Hostname: string; Reason: string }[];
}

export interface FloatingAddress {
  Spec: { Address: string };
  NodeID?: string;
  Hostname?: string;
  Since?: string;
  Reason?: string;
  Suspended?: boolean;
}

export interface Receiver {
  Name: string;
  Format: string;
  Host: string;
  LastSent?: string;
  FailingSince?: string;
  Error?: string;
}
