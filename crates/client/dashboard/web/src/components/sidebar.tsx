import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { capital } from "../model/format.ts";
import { isJob } from "../model/health.ts";
import { counted, toneOf } from "../model/problems.ts";
import { cluster, outage } from "../state/cluster.ts";
import { problems } from "../state/problems.ts";
import { route } from "../state/route.ts";
import { session } from "../state/session.ts";
import { Badge } from "./basics.tsx";
import { isFinding } from "./finder.tsx";
import { Icon } from "./icon.tsx";
import { GROUPS, addressOf, titleOf } from "./sections.ts";

const THEME_KEY = "starling.theme";
const THEMES = ["system", "light", "dark"] as const;

function ThemeChoice() {
  const [theme, setTheme] = useState(localStorage.getItem(THEME_KEY) ?? "system");
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem(THEME_KEY, theme);
  }, [theme]);
  return (
    <div class="themes" role="group" aria-label="Theme">
      {THEMES.map((name) => (
        <button
          aria-label={`${capital(name)} theme`}
          title={`${capital(name)} theme`}
          aria-pressed={name === theme}
          onClick={() => setTheme(name)}
        >
          <Icon name={name} />
        </button>
      ))}
    </div>
  );
}

export function Sidebar() {
  const [{ path }, known, problem, user] = [route.use(), cluster.use(), outage.use(), session.use()];
  const [isOpen, setOpen] = useState(false);
  useEffect(() => setOpen(false), [path]);
  const open = counted(problems.use().value);
  const isOfJob = path[0] === "services" && known?.services.some(({ name, service }) => name === path[1] && isJob(service));
  const current = isOfJob ? "jobs" : (path[0] ?? "overview");
  return (
    <header class={isOpen ? "sidebar open" : "sidebar"}>
      <div class="brand">
        <img src="/icon.svg" alt="" width={26} height={26} />
        <strong>Starling</strong>
        <span role="status" aria-label="Connection">
          <Badge
            status={
              problem ? { label: "Offline", tone: "bad" } : known ? { label: "Live", tone: "good" } : { label: "Connecting", tone: "idle" }
            }
          />
        </span>
        <button class="button quiet menu" aria-label="Menu" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          <Icon name={isOpen ? "close" : "menu"} />
        </button>
      </div>
      <button class="find" aria-keyshortcuts="Control+K Meta+K" onClick={() => isFinding.set(true)}>
        <Icon name="search" /> Go to <kbd aria-hidden="true">Ctrl K</kbd>
      </button>
      <nav aria-label="Main">
        {GROUPS.map((group) => (
          <div>
            {group.map((section) => (
              <a href={addressOf(section)} aria-current={section === current ? "page" : undefined} onClick={() => setOpen(false)}>
                <Icon name={section} />
                {titleOf(section)}
                {section === "overview" && open[0] && (
                  <span class={`count ${toneOf(open[0])}`} aria-hidden="true">
                    {open.length}
                  </span>
                )}
              </a>
            ))}
          </div>
        ))}
      </nav>
      <div class="session">
        {user && (
          <div role="group" aria-label="Session" title={user.Endpoint}>
            <strong>{user.Context}</strong>
            <span class="muted">{[user.User, user.Role].filter(Boolean).join(" · ")}</span>
          </div>
        )}
        <ThemeChoice />
      </div>
    </header>
  );
}
