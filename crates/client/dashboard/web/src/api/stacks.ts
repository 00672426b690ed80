// The fields of `/stacks` that the dashboard reads.
import type { Difference, DryRun } from "./types.ts";

export const stackPath = (name: string) => `/stacks/${encodeURIComponent(name)}`;

export interface StackService {
  Name: string;
  Action: string;
  Image: string;
  /** The number of the service's own revision. */
  Revision?: number;
  Diff?: Difference[];
  /** The volumes and secrets that a rollback changes. */
  Switches?: string[];
  /** In the last revision: the revision of the stack whose tasks the service starts now, if there is one. */
  Runs?: number;
}

export interface StackRevision {
  Number: number;
  CreatedAt: string;
  User?: string;
  Cause: string;
  Restores?: number;
  Outcome: string;
  Atomic?: boolean;
  Deadline?: string;
  Source?: { Commit?: string; Dirty?: boolean; Message?: string };
  Failure?: { Service: string; TaskID?: string; Message: string; Obstacle?: string };
  Services: StackService[];
}

export interface StackHistory {
  /** The oldest first. */
  Revisions: StackRevision[];
  RollbackTo: number;
}

export interface StackRestore {
  Number: number;
  User?: string;
  /** Absent in an undo. */
  At?: string;
  Phase: string;
  Since: string;
  Obstacle?: string;
  Cancelled?: boolean;
  MayBeMixed?: boolean;
  Warnings?: string[];
  Volumes: { Name: string; Bytes: number; Total: number }[];
  Stopped: string[];
}

export interface PlannedRollback {
  Services: StackService[];
  Notes: string[];
  Plan: DryRun;
}

export interface PlannedPromotion {
  Services: string[];
  Plan: DryRun;
}
