// Each action as a dry run, and a function that sends the same request for the same version.
import { ApiError, asApiError, get, post } from "../api/http.ts";
import type { StackService } from "../api/stacks.ts";
import type { Distribution, DryRun, Node, NodeSpec, Service, ServiceSpec } from "../api/types.ts";
import { setImage, withTag } from "../model/specs.ts";

export interface Preview {
  dryRun: DryRun;
  /** The changes of a stack's services. */
  services?: StackService[];
  /** Returns the daemon's warnings. */
  apply: () => Promise<string[]>;
}

export const changed = () => new ApiError(409, "Someone has changed it since the dry run, so nothing was applied. Review the new dry run.");

async function preview(path: string, query: Record<string, string>, body: unknown, version: number): Promise<Preview> {
  const send = <T>(more = {}) =>
    post<T>(`${path}?${new URLSearchParams({ ...query, version: `${version}`, ...more }).toString()}`, body, true).catch(
      (error: unknown) => {
        throw asApiError(error).code === "out-of-sequence" ? changed() : error;
      },
    );
  const plan = () => send<DryRun>({ dryRun: "1" });
  const dryRun = await plan();
  async function apply() {
    // The version does not change when an image is built again under its name.
    if (JSON.stringify((await plan()).Diff) !== JSON.stringify(dryRun.Diff)) throw changed();
    return (await send<{ Warnings?: string[] | null } | null>())?.Warnings ?? [];
  }
  return { dryRun, apply };
}

const readService = (id: string) => get<Service>(`/services/${id}`, { exact: true });

export async function update(id: string, edit: (spec: ServiceSpec) => void, query: Record<string, string> = {}): Promise<Preview> {
  const { Spec, Version } = await readService(id);
  edit(Spec);
  return preview(`/services/${id}/update`, query, Spec, Version.Index);
}

/** Without a revision, to the spec before the last update. */
export const rollBack = (id: string, revision?: number) =>
  update(id, () => undefined, { rollback: "previous", ...(revision && { revision: `${revision}` }) });

export async function changeImage(id: string, name: string, pins: boolean): Promise<Preview> {
  const image = withTag(name);
  const notes: string[] = [];
  const lookUp = () =>
    get<Distribution>(`/distribution/${image.split("/").map(encodeURIComponent).join("/")}/json`).catch((error: unknown) => {
      notes.push(
        `No registry gave a digest for ${image} (${asApiError(error).message}). Unless a manager has built or loaded the image, nodes may run different versions.`,
      );
      return undefined;
    });
  const found = pins ? await lookUp() : undefined;
  // With `resolveImage`, the manager notices an image that was built again under the same name.
  const result = await update(id, (spec) => setImage(spec, image, found), { resolveImage: "1" });
  result.dryRun.Notes.push(...notes);
  return result;
}

export async function promote(id: string): Promise<Preview> {
  const { Starling, Version } = await readService(id);
  const { dryRun, apply } = await preview(`/services/${id}/promote`, { revision: `${Starling?.Revision ?? 0}` }, undefined, Version.Index);
  // The daemon compares the revision, which scaling leaves as it is.
  return { dryRun, apply: async () => ((await readService(id)).Version.Index === Version.Index ? apply() : Promise.reject(changed())) };
}

export async function setAvailability(
  id: string,
  availability: string,
  drain: NonNullable<NodeSpec["Starling"]>["Drain"] = null,
): Promise<Preview> {
  const { Spec, Version } = await get<Node>(`/nodes/${id}`, { exact: true });
  const ours = drain || Spec.Starling ? { ...Spec.Starling, Drain: drain } : undefined;
  return preview(`/nodes/${id}/update`, {}, { ...Spec, Availability: availability, Starling: ours }, Version.Index);
}
