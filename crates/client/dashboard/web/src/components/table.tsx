import type { ComponentChildren } from "preact";
import { byName, capital } from "../model/format.ts";
import { matcher } from "../model/search.ts";
import { route, setQuery } from "../state/route.ts";
import { Search } from "./page.tsx";
import { Empty } from "./states.tsx";

/** Rows on a page, which keeps the rendering of a list of any length within a frame or two. */
const PAGE_ROWS = 50;

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  sort?: (row: T) => string | number;
  /** `wide` columns are left out on narrow screens. */
  class?: string;
}

interface Props<T> {
  /** A plural, such as "services". */
  of: string;
  rows: T[];
  columns: Column<T>[];
  id: (row: T) => string;
  /** What the search looks at. */
  text: (row: T) => unknown[];
  empty: ComponentChildren;
  controls?: ComponentChildren;
}

const compare = (a: string | number, b: string | number) =>
  typeof a === "number" && typeof b === "number" ? a - b : byName(`${a}`, `${b}`);

/** A list whose search, order and page are in the address. */
export function Table<T>({ of, rows, columns, id, text, empty, controls }: Props<T>) {
  const { q, sort = "", page } = route.use().query;
  const matches = matcher(q);
  const found = q ? rows.filter((row) => matches(text(row).flat().join(" "))) : [...rows];
  const isDescending = sort.startsWith("-");
  const sorted = columns.find((column) => column.title.toLowerCase() === sort.replace(/^-/, ""));
  const key = sorted?.sort;
  if (key) found.sort((a, b) => (isDescending ? -1 : 1) * compare(key(a), key(b)));
  const pages = Math.ceil(found.length / PAGE_ROWS);
  const current = Math.max(1, Math.min(Math.floor(Number(page)) || 1, pages));
  const first = (current - 1) * PAGE_ROWS;
  const shown = found.slice(first, first + PAGE_ROWS);

  const heading = (column: Column<T>) => (
    <th scope="col" class={column.class} aria-sort={column === sorted ? (isDescending ? "descending" : "ascending") : undefined}>
      {column.sort ? (
        <button onClick={() => setQuery({ sort: (column === sorted && !isDescending ? "-" : "") + column.title.toLowerCase() })}>
          {column.title}
        </button>
      ) : (
        column.title
      )}
    </th>
  );
  const turn = (label: string, to: number) => (
    <button class="button" disabled={to < 1 || to > pages} onClick={() => setQuery({ page: to > 1 ? `${to}` : "" })}>
      {label}
    </button>
  );
  return (
    <div class="card">
      <div class="toolbar">
        <Search of={of} />
        {controls}
        <span class="muted end">
          {pages > 1
            ? `${first + 1}–${first + shown.length} of ${found.length.toLocaleString("en")}`
            : q
              ? `${found.length} of ${rows.length}`
              : ""}
        </span>
        {pages > 1 && (
          <span class="controls">
            {turn("Previous", current - 1)}
            {turn("Next", current + 1)}
          </span>
        )}
      </div>
      {shown.length > 0 ? (
        <div class="scroll">
          <table aria-label={capital(of)}>
            <thead>
              <tr>{columns.map(heading)}</tr>
            </thead>
            <tbody>
              {shown.map((row) => (
                <tr key={id(row)}>
                  {columns.map((column) => (
                    <td class={column.class}>{column.cell(row)}</td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      ) : rows.length > 0 ? (
        <Empty icon="search" title={`No ${of} match`}>
          Every word must occur. A word that starts with - must not.
        </Empty>
      ) : (
        empty
      )}
    </div>
  );
}
