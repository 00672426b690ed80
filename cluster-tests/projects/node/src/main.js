const app = require("express")();
app.get("/:name", (request, response) => response.send(`hello ${request.params.name}`));
const server = app.listen(0, "127.0.0.1", async () => {
  const answer = await fetch(`http://127.0.0.1:${server.address().port}/express`);
  console.log(`${await answer.text()} as ${process.getuid()}`);
  process.exit();
});
