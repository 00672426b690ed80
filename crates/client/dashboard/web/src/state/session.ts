// Trades the code in the address for a token, and learns who the user is.
import { type ApiError, TOKEN_KEY, asApiError, get, request, signedOut } from "../api/http.ts";
import { type Right, rolesWith } from "../model/roles.ts";
import { href, parseRoute } from "../model/route.ts";
import { cell } from "./cell.ts";
import { replaceAddress, route } from "./route.ts";

interface Session {
  Context: string;
  Endpoint: string;
  /** Null if the daemon has not responded. */
  User: string | null;
  Role: string | null;
}

export const session = cell<Session | undefined>(undefined);
/** Counts the tokens that the page has had. The connection to the cluster starts again with each. */
export const signIns = cell(0);
export const signInError = cell<ApiError | undefined>(undefined);

export async function readSession(signal: AbortSignal) {
  const read = await request<Session>("GET", "/session", { signal });
  const known = session.get();
  // Another context now has this port. Nothing that the page holds, such as the doctor's findings, may appear under its name.
  if (known && (known.Context !== read.Context || known.Endpoint !== read.Endpoint)) {
    location.reload();
    throw new Error("The context has changed.");
  }
  if (read.Role) return session.set(read);
  if (!known) session.set(read);
  // The page does not continue without a role. This request gets it, or the daemon's reason.
  const { Name, Spec } = await get<{ Name: string; Spec: { Role: string } }>("/whoami", { signal });
  session.set({ ...read, User: Name, Role: Spec.Role });
}

export function useRight(right: Right): boolean {
  return rolesWith(right).includes(session.use()?.Role ?? "");
}

function signIn() {
  signedOut.set(false);
  signIns.set(signIns.get() + 1);
}

/** Follows the address. Returns whether it had a code. */
async function visit(): Promise<boolean> {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (code === null || location.hash.startsWith("#/")) {
    route.set(parseRoute(location.hash));
    return false;
  }
  // A new address that is pasted into an open tab leads back to the page that the tab showed.
  const { path, query } = route.get();
  replaceAddress(path[0]?.startsWith("code=") ? "#/" : href(path, query));
  try {
    const { Token } = await request<{ Token: string }>("POST", "/session", { body: { Code: code } });
    localStorage.setItem(TOKEN_KEY, Token);
    signInError.set(undefined);
  } catch (error) {
    // The token of an earlier visit may still be valid.
    signInError.set(asApiError(error));
  }
  return true;
}

export async function startSession() {
  addEventListener("hashchange", () => void visit().then((hadCode) => hadCode && signIn()));
  addEventListener("storage", ({ key }) => key === TOKEN_KEY && signedOut.get() && signIn());
  await visit();
  signIn();
}
