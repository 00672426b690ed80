// Prints the records that the Fluent project's server receives, as lines of JSON.
// The arguments are the directory with cert.pem and key.pem, and the path of a unix socket.
const fs = require("fs");
const { FluentServer } = require("@fluent-org/logger");

const [directory, path] = process.argv.slice(2);
const [cert, key] = ["cert", "key"].map((name) => fs.readFileSync(`${directory}/${name}.pem`));
fs.rmSync(path, { force: true });
for (const options of [
  { listenOptions: { host: "127.0.0.1", port: 24224 } },
  { listenOptions: { host: "127.0.0.1", port: 24225 }, tlsOptions: { cert, key } },
  { listenOptions: { path } },
]) {
  const server = new FluentServer(options);
  server.on("entry", (tag, time, record) => {
    fs.writeSync(1, JSON.stringify({ ...record, tag, seconds: time.epoch ?? time, nanos: time.nano }) + "\n");
  });
  server.listen();
}
