// Long streams use websockets, because a browser allows only six HTTP connections to an origin over all of its tabs.
import { lineSplitter } from "../model/lines.ts";
import { ApiError, VERSION, asApiError, noServer, request } from "./http.ts";

/** Milliseconds before the first and the later attempts to reconnect. */
const FIRST_RETRY = 500;
const LAST_RETRY = 5000;

export async function openSocket(kind: "stream" | "terminal", path: string, signal: AbortSignal): Promise<WebSocket> {
  const { Ticket } = await request<{ Ticket: string }>("POST", "/ticket", { body: { Path: VERSION + path }, signal });
  signal.throwIfAborted();
  const socket = new WebSocket(`ws://${location.host}/${kind}?ticket=${encodeURIComponent(Ticket)}`);
  socket.binaryType = "arraybuffer";
  const close = () => socket.close();
  signal.addEventListener("abort", close);
  socket.addEventListener("close", () => signal.removeEventListener("abort", close));
  return socket;
}

/** Reads a text message, which has the status of the request or of a later failure. */
export function statusOf(text: string): ApiError {
  const { Status, Message } = JSON.parse(text) as { Status: number; Message?: string };
  return new ApiError(Status, Message ?? `The request failed with status ${Status}.`);
}

/** Reads a response until it ends. `opened` is called once the daemon has accepted the request, and returns the reader. */
export async function stream(path: string, signal: AbortSignal, opened: () => (bytes: Uint8Array) => void): Promise<void> {
  const socket = await openSocket("stream", path, signal);
  return new Promise((resolve, reject) => {
    let read: ((bytes: Uint8Array) => void) | undefined;
    socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
      if (typeof data !== "string") return read?.(new Uint8Array(data));
      const status = statusOf(data);
      if (status.status === 200) return void (read = opened());
      reject(status);
      socket.close();
    };
    socket.onclose = () => (read ? resolve() : reject(noServer()));
  });
}

/** A reader for a stream with one JSON document on each line. */
export const documents = (each: (document: never) => void) => lineSplitter((line) => line && each(JSON.parse(line) as never));

export function pause(milliseconds: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : milliseconds);
    signal.addEventListener("abort", end);
  });
}

/** Runs `attempt` again whenever it ends, with growing pauses, until `signal` aborts. */
export async function persist(signal: AbortSignal, attempt: () => Promise<void>, ended: (error?: ApiError) => void): Promise<void> {
  const isAborted = () => signal.aborted;
  let delay = FIRST_RETRY;
  while (!isAborted()) {
    const begun = performance.now();
    const error = await attempt().then(() => undefined, asApiError);
    if (isAborted()) return;
    ended(error);
    if (performance.now() - begun > LAST_RETRY) delay = FIRST_RETRY;
    await pause(delay, signal);
    delay = Math.min(delay * 2, LAST_RETRY);
  }
}
