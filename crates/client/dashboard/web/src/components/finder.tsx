// The keyboard's shortcuts, and the dialog that goes to a page or an object by its name.
import { useEffect, useState } from "preact/hooks";
import type { Cluster } from "../model/cluster.ts";
import { isJob } from "../model/health.ts";
import { href } from "../model/route.ts";
import { matcher } from "../model/search.ts";
import { cell } from "../state/cell.ts";
import { cluster } from "../state/cluster.ts";
import { Dialog } from "./dialog.tsx";
import { Icon, type IconName } from "./icon.tsx";
import { GROUPS, addressOf, titleOf } from "./sections.ts";

const MOST_RESULTS = 10;

export const isFinding = cell(false);

function targetsOf({ services = [], hosts = [] }: Partial<Cluster>) {
  const target = (icon: IconName, kind: string, name: string, link: string) => ({ icon, kind, name, link });
  return [
    ...GROUPS.flat().map((section) => target(section, "page", titleOf(section), addressOf(section))),
    ...[...new Set(services.flatMap(({ stack }) => stack || []))].map((name) => target("stacks", "stack", name, href(["stacks", name]))),
    ...services.map(({ name, service }) =>
      target(isJob(service) ? "jobs" : "services", isJob(service) ? "job" : "service", name, href(["services", name])),
    ),
    ...hosts.map(({ id, name }) => target("nodes", "node", name, href(["nodes", id]))),
  ];
}

function FinderDialog() {
  const [[text, index], setState] = useState<[string, number]>(["", 0]);
  const matches = matcher(text);
  const found = targetsOf(cluster.use() ?? {})
    .filter(({ name }) => matches(name))
    .slice(0, MOST_RESULTS);
  const close = () => isFinding.set(false);
  function go(link: string) {
    close();
    location.hash = link;
  }
  function pressed(event: KeyboardEvent) {
    const [chosen, step] = [found[index], { ArrowDown: 1, ArrowUp: found.length - 1 }[event.key]];
    if (event.key === "Enter" && chosen) go(chosen.link);
    else if (step !== undefined && chosen) setState([text, (index + step) % found.length]);
    else return;
    event.preventDefault();
  }
  return (
    <Dialog title="Go to" onClose={close}>
      <div class="dialog-body finder">
        <input
          role="combobox"
          aria-label="Name"
          aria-expanded
          aria-controls="targets"
          aria-activedescendant={`target-${index}`}
          placeholder="A page, stack, service or node"
          value={text}
          onInput={(event) => setState([event.currentTarget.value, 0])}
          onKeyDown={pressed}
        />
        <ul id="targets" role="listbox" aria-label="Results">
          {found.map(({ icon, kind, name, link }, at) => (
            <li id={`target-${at}`} role="option" aria-selected={at === index} onClick={() => go(link)}>
              <Icon name={icon} /> {name} <span class="faint end">{kind}</span>
            </li>
          ))}
        </ul>
        {found.length === 0 && <p class="muted">Nothing has this name.</p>}
      </div>
    </Dialog>
  );
}

function shortcut(event: KeyboardEvent) {
  const within = (selector: string) => event.target instanceof Element && event.target.closest(selector);
  const hasModifier = event.ctrlKey || event.metaKey;
  const isSearch = event.key === "/" && !hasModifier && !within("input:not([type=checkbox]), select");
  if (within("dialog, .terminal-frame") || !(isSearch || (hasModifier && event.key === "k"))) return;
  event.preventDefault();
  const search = document.querySelector<HTMLInputElement>("input[type=search]");
  if (isSearch && search) search.focus();
  else isFinding.set(true);
}

export function Finder() {
  useEffect(() => {
    addEventListener("keydown", shortcut);
    return () => removeEventListener("keydown", shortcut);
  }, []);
  return isFinding.use() ? <FinderDialog /> : null;
}
