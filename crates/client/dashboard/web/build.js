// Writes the bundle to ../dist, which is committed so that `cargo install` needs no Node. With --check, compares it instead.
import { build } from "esbuild";
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import process from "node:process";
import { gzipSync } from "node:zlib";

/** Bytes after gzip, of all files together: the size that the manual promises. */
const SIZE_LIMIT = 300_000;

const here = import.meta.dirname;
const dist = join(here, "../dist");
const text = (...path) => readFileSync(join(here, ...path), "utf8");

const { outputFiles } = await build({
  absWorkingDir: here,
  entryPoints: { app: "src/main.tsx", terminal: "src/terminal/main.ts" },
  external: ["/terminal.js"],
  outdir: dist,
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome123", "firefox124", "safari17.5"],
  legalComments: "none",
  write: false,
});

const notice = ([name, version]) => `${name} ${version}\n\n${text("node_modules", name, "LICENSE").trim()}\n`;
const files = new Map([
  ...outputFiles.map((file) => [basename(file.path), file.text]),
  ...readdirSync(join(here, "static")).map((name) => [name, text("static", name)]),
  [
    "licences.txt",
    Object.entries(JSON.parse(text("package.json")).dependencies)
      .map(notice)
      .join("\n\n"),
  ],
]);

function fail(message) {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

const size = [...files.values()].reduce((sum, content) => sum + gzipSync(content).length, 0);
if (size > SIZE_LIMIT) fail(`The bundle has ${size} bytes after gzip; the limit is ${SIZE_LIMIT}.`);

if (process.argv.includes("--check")) {
  const committed = new Map(readdirSync(dist).map((name) => [name, text("../dist", name)]));
  const stale = [...new Set([...files.keys(), ...committed.keys()])].filter((name) => files.get(name) !== committed.get(name));
  if (stale.length > 0)
    fail(`crates/client/dashboard/dist differs from its sources in ${stale.join(", ")}. Run \`npm run build\` and commit the result.`);
} else {
  mkdirSync(dist, { recursive: true });
  for (const [name, content] of files) writeFileSync(join(dist, name), content);
}
process.stdout.write(`The bundle has ${size} bytes after gzip.\n`);
