// The fields of `/stacks` that the dashboard reads.
import type { Difference, DryRun } from "./types.ts";

export const stackPath = (name: string) => `/stacks/${encodeURIComponent(name)}`;

export interface StackService {
  Name: string;
  Action: string;
  Image: string;
  Diff?: Difference[];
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
  Failure?: { Service: string; TaskID?: string; Message: string };
  Services: StackService[];
}

export interface StackHistory {
  /** The oldest first. */
  Revisions: StackRevision[];
  RollbackTo: number;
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
