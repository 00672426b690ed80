import { type Route, href, parseRoute } from "../model/route.ts";
import { cell } from "./cell.ts";

export const route = cell(parseRoute(location.hash));

/** Changes the address without an entry in the browser's history. */
export function replaceAddress(fragment: string) {
  history.replaceState(null, "", fragment);
  route.set(parseRoute(fragment));
}

/** Changes parameters of the address. Unless `page` is among them, a list returns to its first page. */
export function setQuery(changes: Route["query"]) {
  const { path, query } = route.get();
  replaceAddress(href(path, { ...query, page: undefined, ...changes }));
}
