import { render } from "preact";
import { App } from "./app.tsx";
import { startSession } from "./state/session.ts";
import "./styles/base.css";
import "./styles/shell.css";
import "./styles/components.css";
import "./styles/pages.css";

await startSession();
render(<App />, document.body);
