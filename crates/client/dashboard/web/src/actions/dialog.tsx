// The dialog of every action: its fields, then the dry run, then the change.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, NO_SERVER, asApiError } from "../api/http.ts";
import { Notice } from "../components/basics.tsx";
import { Dialog } from "../components/dialog.tsx";
import { Loading } from "../components/states.tsx";
import { cell } from "../state/cell.ts";
import type { Preview } from "./changes.ts";
import { DryRunView } from "./dry-run.tsx";

export interface Action {
  title: string;
  description: string;
  fields?: ComponentChildren;
  /** Whether the dry run waits for the user, because the fields' defaults change nothing. */
  needsInput?: boolean;
  preview: (field: (name: string) => string) => Promise<Preview>;
}

/** Milliseconds for which the message of a success stays, unless it has warnings. */
const MESSAGE_TIME = 6000;

export const openAction = cell<Action | undefined>(undefined);
const applied = cell<{ title: string; warnings: string[]; hasFailed?: boolean } | undefined>(undefined);

function ActionDialog({ action }: { action: Action }) {
  const form = useRef<HTMLFormElement>(null);
  const [preview, setPreview] = useState<Preview>();
  const [error, setError] = useState<string>();
  const [busy, setBusy] = useState<"previewing" | "applying">();
  /** Changes with each edit, so that the dry run of earlier values is never shown. */
  const edits = useRef(0);
  const close = () => openAction.get() === action && openAction.set(undefined);

  function discard() {
    edits.current++;
    setPreview(undefined);
    setBusy(undefined);
    setError(undefined);
  }
  async function dryRun() {
    const [values, edit] = [new FormData(form.current ?? undefined), edits.current];
    setBusy("previewing");
    const result = await action.preview((name) => ((values.get(name) as string | null) ?? "").trim()).catch(asApiError);
    if (edit !== edits.current) return;
    setBusy(undefined);
    if (result instanceof Error) setError(result.message);
    else setPreview(result);
  }
  async function failed({ status, message }: ApiError) {
    const isUnknown = status === NO_SERVER || status > 501;
    const text = isUnknown
      ? `${message} The change may have been applied; look at the history and the tasks before you repeat it.`
      : message;
    // Closing the dialog does not withdraw the request.
    if (openAction.get() !== action) return applied.set({ title: action.title, warnings: [text], hasFailed: true });
    discard();
    setError(text);
    if (status === 409) await dryRun();
  }
  async function apply({ apply: send, dryRun: { Notes: read } }: Preview) {
    setBusy("applying");
    const result = await send().catch(asApiError);
    if (result instanceof Error) return failed(result);
    applied.set({ title: action.title, warnings: result.filter((warning) => !read.includes(warning)) });
    close();
  }
  function submitted(event: Event) {
    event.preventDefault();
    if (busy) return;
    setError(undefined);
    void (preview ? apply(preview) : dryRun());
  }
  useEffect(() => void (action.needsInput || dryRun()), []);

  const fails = preview && (preview.dryRun.Fails || preview.dryRun.Unplaced.length > 0);
  return (
    <Dialog title={action.title} onClose={close}>
      {/* Neither a held Enter key nor a double click may apply a dry run that nobody has read. */}
      <form
        ref={form}
        onSubmit={submitted}
        onInput={discard}
        onKeyDown={(event) => event.repeat && event.key === "Enter" && event.preventDefault()}
      >
        <div class="dialog-body">
          <p class="muted">{action.description}</p>
          {action.fields && <fieldset inert={busy === "applying"}>{action.fields}</fieldset>}
          {error && <Notice tone="bad">{error}</Notice>}
          {busy === "previewing" && <Loading what="Running the dry run" />}
          {preview && <DryRunView preview={preview} />}
        </div>
        <footer>
          <button type="button" class="button" onClick={close}>
            Cancel
          </button>
          <button
            class={fails ? "button danger" : "button primary"}
            aria-disabled={Boolean(busy)}
            onClick={(event) => event.detail > 1 && event.preventDefault()}
          >
            {preview ? (fails ? "Apply anyway" : "Apply") : "Preview"}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}

export function Actions() {
  const [action, message] = [openAction.use(), applied.use()];
  useEffect(() => {
    const timer = message?.warnings.length === 0 ? setTimeout(() => applied.set(undefined), MESSAGE_TIME) : undefined;
    return () => clearTimeout(timer);
  }, [message]);
  return (
    <>
      {action && <ActionDialog action={action} />}
      {message && (
        <div class="toast">
          <Notice
            tone={message.hasFailed ? "bad" : message.warnings.length > 0 ? "warn" : "good"}
            title={`${message.hasFailed ? "Failed" : "Applied"}: ${message.title}`}
          >
            {message.warnings.map((warning) => (
              <p>{warning}</p>
            ))}
          </Notice>
          <button class="button quiet" onClick={() => applied.set(undefined)}>
            Dismiss
          </button>
        </div>
      )}
    </>
  );
}
