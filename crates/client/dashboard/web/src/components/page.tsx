import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { capital } from "../model/format.ts";
import { href } from "../model/route.ts";
import type { Status } from "../model/tasks.ts";
import { route, setQuery } from "../state/route.ts";
import { Badge, type Parent } from "./basics.tsx";
import { Icon } from "./icon.tsx";
import { Empty } from "./states.tsx";

interface PageProps extends Parent {
  title: string;
  /** The list that the page belongs to. */
  parent?: string;
  status?: Status;
  summary?: ComponentChildren;
  actions?: ComponentChildren;
}

export function Page({ title, parent, status, summary, actions, children }: PageProps) {
  useEffect(() => void (document.title = `${title} · Starling`), [title]);
  return (
    <>
      <header class="page-head">
        <div>
          {parent && (
            <a class="parent" href={href([parent])} aria-label={`Back to ${parent}`}>
              {capital(parent)} /
            </a>
          )}
          <div class="title">
            <h1>{title}</h1>
            {status && <Badge status={status} />}
          </div>
          {summary && <p class="muted">{summary}</p>}
        </div>
        {actions && <div class="controls">{actions}</div>}
      </header>
      {children}
    </>
  );
}

export const Missing = ({ kind, name }: { kind: string; name: string }) => (
  <Page title={name} parent={`${kind}s`}>
    <div class="card">
      <Empty icon="search" title={`No such ${kind}`}>
        It was removed, or your role cannot see it. It appears here if it is created.
      </Empty>
    </div>
  </Page>
);

/** Links to the parts of a page. The first has the page's own address. */
export const Tabs = ({ base, tabs, current }: { base: string[]; tabs: string[]; current: string }) => (
  <nav class="tabs" aria-label="Sections">
    {tabs.map((tab, index) => (
      <a key={tab} href={href(index === 0 ? base : [...base, tab])} aria-current={tab === current ? "page" : undefined}>
        {capital(tab)}
      </a>
    ))}
  </nav>
);

/** The page's search. Its text is the parameter `q` of the address. */
export const Search = ({ of }: { of: string }) => (
  <label class="search">
    <Icon name="search" />
    <input
      type="search"
      aria-label={`Search ${of}`}
      aria-keyshortcuts="/"
      placeholder={`Search ${of}`}
      spellcheck={false}
      value={route.use().query.q ?? ""}
      onInput={(event) => setQuery({ q: event.currentTarget.value })}
    />
    <kbd aria-hidden="true">/</kbd>
  </label>
);

/** A checkbox whose state is a parameter of the address. */
export const Toggle = ({ name, children }: Parent & { name: string }) => (
  <label class="check">
    <input
      type="checkbox"
      checked={Boolean(route.use().query[name])}
      onChange={(event) => setQuery({ [name]: event.currentTarget.checked ? "1" : "" })}
    />
    {children}
  </label>
);
