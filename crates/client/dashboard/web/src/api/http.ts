// Requests to `starling ui`, and through it to the daemon.
import { parseExact, stringifyExact } from "../model/json.ts";
import { cell } from "../state/cell.ts";
import { errorCode } from "./released.ts";

/** The version that the types describe. */
export const VERSION = "/v1.52";
export const TOKEN_KEY = "starling.token";
/** Milliseconds. Without a limit, requests to a silent daemon would use up the browser's six connections. */
const TIMEOUT = 30_000;

/** The statuses of requests that got no response. */
export const NO_SERVER = 0;
export const TIMED_OUT = 504;

export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  constructor(status: number, message: string, code = errorCode(message)) {
    super(message);
    this.code = code;
    this.status = status;
  }
}

export const asApiError = (error: unknown) =>
  error instanceof ApiError ? error : new ApiError(500, error instanceof Error ? error.message : String(error));

/** Whether the daemon lacks a route that the role may use and that needs no object. It denies unknown routes to deployers. */
export const isUnsupported = (error?: ApiError) => [403, 404, 501].includes(error?.status ?? 0);

export const noServer = () => new ApiError(NO_SERVER, "The page cannot reach 'starling ui'. Check that the command still runs.");

/** Whether `starling ui` has refused the token. */
export const signedOut = cell(false);

interface Options {
  body?: unknown;
  signal?: AbortSignal;
  timeout?: number;
  /** Keeps integers beyond 2^53, for a spec that is shown or sent back. */
  exact?: boolean;
}

export async function request<T>(method: string, path: string, options: Options = {}): Promise<T> {
  const timeout = AbortSignal.timeout(options.timeout ?? TIMEOUT);
  const token = localStorage.getItem(TOKEN_KEY);
  let response, text;
  try {
    response = await fetch(path, {
      method,
      headers: { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) },
      body: options.body === undefined ? null : stringifyExact(options.body),
      cache: "no-store",
      signal: options.signal ? AbortSignal.any([timeout, options.signal]) : timeout,
    });
    text = await response.text();
  } catch {
    throw timeout.aborted ? new ApiError(TIMED_OUT, "The daemon did not respond in time.") : noServer();
  }
  if (response.ok) return (options.exact ? parseExact : JSON.parse)(text || "null") as T;
  // A 401 of the daemon arrives as 403. A refused code leaves an earlier token valid.
  if (response.status === 401 && !(path === "/session" && method === "POST")) signedOut.set(true);
  const { message, code } = errorOf(text);
  throw new ApiError(response.status, message || `The request failed with status ${response.status}.`, code);
}

function errorOf(text: string): { message: string; code?: string | undefined } {
  try {
    const { message, code } = JSON.parse(text) as { message?: string; code?: string };
    // The prefix is there for programs that know Docker's messages.
    return { message: message?.replace(/^rpc error: code = \w+ desc = /, "") ?? text, code };
  } catch {
    return { message: text.trim() };
  }
}

export const get = <T>(path: string, options?: Options) => request<T>("GET", `/api${VERSION}${path}`, options);
export const post = <T>(path: string, body?: unknown, exact = false) => request<T>("POST", `/api${VERSION}${path}`, { body, exact });

export const filtered = (path: string, filters: Record<string, string[]>) =>
  `${path}?filters=${encodeURIComponent(JSON.stringify(filters))}`;
