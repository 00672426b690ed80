import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, relative, shortImage } from "../src/model/format.ts";
import { href, parseRoute } from "../src/model/route.ts";
import { matcher } from "../src/model/search.ts";
import { wordsOf } from "../src/model/words.ts";

test("an address keeps any name and any search", () => {
  const route = { path: ["services", "a/b?#% ü"], query: { q: "x&y=? #+" } };
  assert.deepEqual(parseRoute(href(route.path, { ...route.query, page: "" })), route);
  assert.deepEqual(parseRoute("#/nodes/%zz").path, ["nodes", "%zz"]);
  assert.deepEqual(parseRoute(""), { path: [], query: {} });
});

test("a search needs every word, and none with a minus", () => {
  assert.deepEqual(["GET /cart 500", "GET /health 500", "GET /cart 200"].filter(matcher(" get 500 -health")), ["GET /cart 500"]);
});

test("a search finds flags and phrases", () => {
  const lines = ["run --verbose", "run -v now", "now run"];
  assert.deepEqual(
    ["--verbose", '"-v now"', '-"now run"'].map((it) => lines.filter(matcher(it)).length),
    [1, 1, 2],
  );
});

test("a command has the words that a shell would give it", () => {
  assert.deepEqual(wordsOf(String.raw` sh -c "echo \"a\"  b" 'c\d'e\ f "" `), ["sh", "-c", 'echo "a"  b', "c\\de f", ""]);
  assert.deepEqual(['sh -c "echo', "it's", " "].map(wordsOf), [undefined, undefined, undefined]);
});

test("amounts, times and images are short", () => {
  assert.deepEqual([0, 1536, 300 * 2 ** 20].map(bytes), ["0 B", "1.5 KiB", "300 MiB"]);
  assert.deepEqual(
    [-2000, 60_000, 3 * 3_600_000, -2 * 86_400_000].map((age) => relative(0, age)),
    ["just now", "1 minute ago", "3 hours ago", "in 2 days"],
  );
  const digest = `sha256:${"a".repeat(64)}`;
  assert.deepEqual([`app:1@${digest}`, `r:5000/app@${digest}`].map(shortImage), ["app:1", "r:5000/app@sha256:aaaaaaaaaaaa"]);
});
