// The changes that actions make to a spec. They edit the spec as it was read, so fields that the dashboard does not know stay.
import type { Distribution, ServiceSpec } from "../api/types.ts";

export function scale(spec: ServiceSpec, typed: string) {
  // `Number` would read an empty text as 0, which stops the service.
  if (!/^\d{1,9}$/.test(typed)) throw new Error("Enter the number of replicas in digits.");
  const replicas = Number(typed);
  if (spec.Mode.ReplicatedJob) spec.Mode.ReplicatedJob.TotalCompletions = replicas;
  else if (spec.Mode.Replicated) spec.Mode.Replicated.Replicas = replicas;
  else throw new Error("A global service has one task on each node, and cannot be scaled.");
  // As with `service scale`, this starts a stopped service.
  if (spec.Starling?.Stopped) spec.Starling.Stopped = null;
}

export function force({ TaskTemplate: template }: ServiceSpec) {
  // The number only has to differ. One beyond 2^53 is not a number here.
  const now = template.ForceUpdate ?? 0;
  template.ForceUpdate = Number.isSafeInteger(now) ? now + 1 : 0;
}

export const withTag = (image: string) => (/@|:[^/]+$/.test(image) ? image : `${image}:latest`);

/** With the registry's answer, pins the image to its digest and the tasks to its platforms. */
export function setImage({ TaskTemplate: template }: ServiceSpec, image: string, found?: Distribution) {
  const digest = image.includes("@") ? undefined : found?.Descriptor.digest;
  template.ContainerSpec = { ...template.ContainerSpec, Image: digest ? `${image}@${digest}` : image };
  if (!found) return;
  const platforms = (found.Platforms ?? []).map((platform) => ({ Architecture: platform.architecture, OS: platform.os }));
  template.Placement = { ...template.Placement, Platforms: platforms };
}
