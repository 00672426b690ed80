import type { ComponentChildren } from "preact";
import { useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { Actions, openAction } from "./actions/dialog.tsx";
import { type ApiError, NO_SERVER, TIMED_OUT, signedOut } from "./api/http.ts";
import { Notice, type Parent } from "./components/basics.tsx";
import { Finder } from "./components/finder.tsx";
import { Page } from "./components/page.tsx";
import { Sidebar } from "./components/sidebar.tsx";
import { Empty, Loading, Needs } from "./components/states.tsx";
import type { Cluster } from "./model/cluster.ts";
import { Events } from "./pages/events.tsx";
import { ClusterMap } from "./pages/map.tsx";
import { NodePage, Nodes } from "./pages/nodes.tsx";
import { Overview } from "./pages/overview.tsx";
import { Networks, Secrets } from "./pages/resources.tsx";
import { Volumes } from "./pages/volumes.tsx";
import { Routes } from "./pages/routes/page.tsx";
import { ServicePage } from "./pages/service/page.tsx";
import { Jobs, Services } from "./pages/services.tsx";
import { StackPage, Stacks } from "./pages/stacks.tsx";
import { cluster, followCluster, outage } from "./state/cluster.ts";
import { useAbortable } from "./state/hooks.ts";
import { FollowProblems } from "./state/problems.ts";
import { FollowRefusals } from "./state/refusals.ts";
import { route } from "./state/route.ts";
import { signInError, signIns } from "./state/session.ts";

function pageOf([section = "", name, tab]: string[], cluster: Cluster): ComponentChildren {
  switch (section) {
    case "":
      return <Overview cluster={cluster} />;
    case "map":
      return <ClusterMap cluster={cluster} />;
    case "stacks":
      return name ? <StackPage cluster={cluster} name={name} tab={tab} /> : <Stacks cluster={cluster} />;
    case "services":
      return name ? <ServicePage cluster={cluster} name={name} tab={tab} /> : <Services cluster={cluster} />;
    case "jobs":
      return <Jobs cluster={cluster} />;
    case "routes":
      return (
        <Page title="Routes" summary="The host names of services, with their certificates and their requests since this page was opened.">
          <Needs right="inspect">
            <Routes />
          </Needs>
        </Page>
      );
    case "nodes":
      return name ? <NodePage cluster={cluster} name={name} /> : <Nodes cluster={cluster} />;
    case "networks":
      return <Networks cluster={cluster} />;
    case "volumes":
      return (
        <Page title="Volumes" summary="The claimed volumes of the cluster, and the other volumes of the connected manager.">
          <Needs right="inspect">
            <Volumes cluster={cluster} />
          </Needs>
        </Page>
      );
    case "secrets":
      return (
        <Page title="Secrets" summary="Only names are shown. The API never returns the content of a secret.">
          <Needs right="inspect">
            <Secrets cluster={cluster} />
          </Needs>
        </Page>
      );
    case "events":
      return <Events />;
    default:
      return (
        <Page title="No such page">
          <a href="#/">Go to the overview</a>
        </Page>
      );
  }
}

function headline({ status, code }: ApiError): string {
  if (status === NO_SERVER) return "Disconnected from the dashboard's server.";
  if (code === "no-leader" || code === "leader-lost") return "No quorum.";
  if (status === TIMED_OUT) return "The cluster does not respond. It may have lost its quorum.";
  if (status === 403) return "The cluster refuses your user.";
  return status === 502 ? "Disconnected from the daemon." : "The cluster is not available.";
}

/** Keeps an error in one page from freezing the others. */
function Guard({ children }: Parent) {
  const [error] = useErrorBoundary() as [unknown, unknown];
  return error instanceof Error ? (
    <Notice tone="bad" title="This page has failed.">
      {error.message}
    </Notice>
  ) : (
    <>{children}</>
  );
}

function Shell() {
  const [{ path }, known, problem] = [route.use(), cluster.use(), outage.use()];
  const main = useRef<HTMLElement>(null);
  const subject = JSON.stringify(path.slice(0, 2));
  const shown = useRef(subject);
  useAbortable(followCluster, [signIns.use()]);
  // A later effect could take the focus from a field of the new page, or close its dialog.
  useLayoutEffect(() => {
    if (shown.current === subject) return;
    shown.current = subject;
    openAction.set(undefined);
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [subject]);
  return (
    <div class="shell">
      <button class="button skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <Sidebar />
      <main ref={main} tabIndex={-1} class={problem && known ? "stale" : undefined}>
        {problem && (
          <div class="outage">
            <Notice tone="bad" title={headline(problem)}>
              {problem.message.replace(/\.?$/, ".")} {known && "This is the last known state. "}The page reconnects by itself.
            </Notice>
          </div>
        )}
        {known ? (
          <Guard key={subject}>{pageOf(path, known)}</Guard>
        ) : problem ? (
          <Empty icon="nodes" title="Waiting for the cluster">
            The dashboard needs a manager of a swarm that has a leader. <code>starling info</code> shows the state of this one.
          </Empty>
        ) : (
          <Loading />
        )}
      </main>
      <FollowProblems />
      <FollowRefusals />
      <Finder />
      <Actions />
    </div>
  );
}

function SignIn() {
  const error = signInError.use();
  return (
    <main class="sign-in">
      <img src="/icon.svg" alt="" width={48} height={48} />
      <h1>This page needs a new address</h1>
      <p class="muted">
        An address signs in once, and is valid only while its command runs. Press Enter in that command, or run it again, and open the
        address that it prints.
      </p>
      <pre>starling ui</pre>
      {error && <Notice tone="warn">{error.message}</Notice>}
    </main>
  );
}

export const App = () => (signedOut.use() ? <SignIn /> : <Shell />);
