import { useState } from "preact/hooks";
import { asApiError, post } from "../../api/http.ts";
import type { HttpRoute } from "../../api/types.ts";
import { Badge, Dash, Notice, Time } from "../../components/basics.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { capital } from "../../model/format.ts";

const SOURCES: Record<string, string> = { internal: "Swarm CA", acme: "ACME", secret: "Secret" };

export const sourceOf = ({ Certificate: it }: HttpRoute) => (it ? (SOURCES[it.Source] ?? it.Source) : "");

export function Certificate({ route }: { route: HttpRoute }) {
  if (!route.Certificate) return <Dash />;
  const { ExpiresAt: end, Problem: problem, RetryAt: retry } = route.Certificate;
  const isValid = Date.parse(end ?? "") > Date.now();
  const tone = problem ? (isValid ? "warn" : "bad") : isValid ? "good" : "busy";
  return (
    <>
      <Badge status={{ label: sourceOf(route), tone }} />{" "}
      <span class="muted">
        {end ? (isValid ? "expires " : "expired ") : problem ? "none" : "on its way"}
        {end && <Time at={end} />}
      </span>
      {problem && <div class="reason">{capital(problem)}</div>}
      {retry && (
        <div class="reason">
          Next attempt: <Time at={retry} />
        </div>
      )}
    </>
  );
}

/** A renewal has no dry run, but it asks first, because ACME servers limit renewals. */
export function Renewal({ route, onClose }: { route: HttpRoute; onClose: () => void }) {
  const [state, setState] = useState<"asking" | "sending" | "sent" | Error>("asking");
  async function send() {
    if (state === "sending") return;
    setState("sending");
    setState(await post(`/routes/${encodeURIComponent(route.Host)}/renew`).then(() => "sent" as const, asApiError));
  }
  return (
    <Dialog title={`Renew the certificate of ${route.Host}`} onClose={onClose}>
      <div class="dialog-body">
        <p class="muted">
          Certificates are renewed by themselves. This asks for a new one now; routers keep the old one until it arrives.
          {route.Certificate?.Source === "acme" && " Let's Encrypt issues at most five a week for a name."}
        </p>
        {state instanceof Error && <Notice tone="bad">{state.message}</Notice>}
        {state === "sent" && <Notice tone="good">The renewal is requested. The list shows its outcome.</Notice>}
      </div>
      <footer>
        <button class="button" onClick={onClose}>
          {state === "sent" ? "Done" : "Cancel"}
        </button>
        {state !== "sent" && (
          <button class="button primary" aria-disabled={state === "sending"} onClick={() => void send()}>
            Renew
          </button>
        )}
      </footer>
    </Dialog>
  );
}
