import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpec } from "../src/api/types.ts";
import { changedLines, differences } from "../src/model/diff.ts";
import { parseExact, stringifyExact } from "../src/model/json.ts";
import { force, scale, setImage, withTag } from "../src/model/specs.ts";

const SPEC = String.raw`{"Labels":{"a\"":"9223372036854775807\\"},"TaskTemplate":{"ContainerSpec":{"Image":"app:1","Ulimits":[{"Hard":9223372036854775807}]},"ForceUpdate":18446744073709551615},"Mode":{"Replicated":{"Replicas":0}},"Later":[0.25,-1],"Starling":{"Stopped":{"Replicas":2}}}`;

function edited(edit: (spec: ServiceSpec) => void): string[] {
  const spec = parseExact(SPEC) as ServiceSpec;
  edit(spec);
  return differences(parseExact(SPEC), parseExact(stringifyExact(spec))).map(
    (it) => `${it.Path}: ${stringifyExact(it.Old)} ${stringifyExact(it.New)}`,
  );
}

test("a spec is sent back as it was read, with its 64-bit integers", () => {
  assert.equal(stringifyExact(parseExact(SPEC)), SPEC);
});

test("an action changes only its own fields", () => {
  assert.deepEqual(
    edited((spec) => scale(spec, "3")),
    ["Mode.Replicated.Replicas: 0 3", "Starling.Stopped.Replicas: 2 null"],
  );
  assert.deepEqual(edited(force), ["TaskTemplate.ForceUpdate: 18446744073709551615 0"]);
  assert.deepEqual(
    edited((spec) => setImage(spec, "app:2")),
    ['TaskTemplate.ContainerSpec.Image: "app:1" "app:2"'],
  );
  const found = { Descriptor: { digest: "sha256:aa" }, Platforms: [{ architecture: "arm64", os: "linux" }] };
  assert.deepEqual(
    edited((spec) => setImage(spec, "app:2", found)),
    [
      'TaskTemplate.ContainerSpec.Image: "app:1" "app:2@sha256:aa"',
      'TaskTemplate.Placement.Platforms: null [{"Architecture":"arm64","OS":"linux"}]',
    ],
  );
});

test("only digits are a number of replicas", () => {
  for (const typed of ["", "-1", "1e3", "2.5"]) assert.throws(() => edited((spec) => scale(spec, typed)), /digits/);
});

test("a port is not a tag", () => {
  assert.deepEqual(["r:5000/app", "app:1", "app@sha256:aa"].map(withTag), ["r:5000/app:latest", "app:1", "app@sha256:aa"]);
});

test("a list shows the items that changed, or all of them if only their order did", () => {
  assert.deepEqual(changedLines({ Path: "", Old: ["A=1", "B=1"], New: ["A=1", "B=2"] }), { removed: ["B=1"], added: ["B=2"] });
  assert.deepEqual(changedLines({ Path: "", Old: ["a", "b"], New: ["b", "a"] }), { removed: ["a", "b"], added: ["b", "a"] });
});

test("a difference names a variable, and shows no private value", () => {
  const spec = (key: string, more: string[]) => ({ C: { Env: ["SAME=1", `KEY=${key}`, ...more], Args: [key] } });
  assert.deepEqual(differences(spec("old", []), spec("new", ["B=1"])).map(changedLines), [
    { removed: ["KEY=..."], added: ["KEY=...", "B=..."] },
    { removed: ["..."], added: ["..."] },
  ]);
});
