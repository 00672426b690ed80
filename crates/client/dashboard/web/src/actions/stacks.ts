// The actions on all services of a stack, each as a dry run and a function that applies exactly that.
import { get, post } from "../api/http.ts";
import { type PlannedPromotion, type PlannedRollback, type StackHistory, type StackRestore, stackPath } from "../api/stacks.ts";
import { type Preview, changed } from "./changes.ts";

async function plan<T extends PlannedRollback | PlannedPromotion>(name: string, verb: string, query = {}) {
  const last = async () => (await get<StackHistory>(`${stackPath(name)}/history?last=1`)).Revisions.at(-1)?.Number ?? 0;
  const after = await last();
  const path = `${stackPath(name)}/${verb}?${new URLSearchParams({ ...query, after: `${after}` }).toString()}`;
  const dryRun = () => post<T>(`${path}&dryRun=1`, undefined, true);
  const planned = await dryRun();
  async function apply() {
    // A change of one service records no revision, so the daemon would not notice it.
    if ((await last()) !== after || JSON.stringify((await dryRun()).Services) !== JSON.stringify(planned.Services)) throw changed();
    await post(path);
    return [];
  }
  return { ...planned, apply };
}

export async function rollBackStack(name: string, to: number): Promise<Preview> {
  const { Plan, Notes, Services, apply } = await plan<PlannedRollback>(name, "rollback", { to });
  return {
    dryRun: { ...Plan, Notes: [...Services.flatMap((it) => it.Switches ?? []), ...Notes, ...Plan.Notes] },
    services: Services,
    apply,
  };
}

export async function promoteStack(name: string): Promise<Preview> {
  const { Plan, Services, apply } = await plan<PlannedPromotion>(name, "promote");
  return { dryRun: { ...Plan, Notes: [`This promotes ${Services.join(", ")}.`, ...Plan.Notes] }, apply };
}

export async function undoRestore(name: string, number: number): Promise<Preview> {
  const path = `${stackPath(name)}/restore`;
  const { Volumes, Cancelled } = await post<StackRestore>(`${path}?undo=1&dryRun=1`);
  const volumes = Volumes.map((it) => it.Name).join(", ");
  const Notes = Cancelled
    ? [`The open restore of ${volumes} ends, and what it has switched goes back.`]
    : [`These get the data from before the restore: ${volumes}. They lose the writes since then, which stay in old copies.`];
  async function apply() {
    // An undo of an undo would bring the restored data back.
    if ((await get<StackRestore>(path)).Number !== number) throw changed();
    await post(`${path}?undo=1`);
    return [];
  }
  return { dryRun: { Version: 0, Diff: [], Start: [], Stop: [], Replace: [], Unplaced: [], Notes }, apply };
}
