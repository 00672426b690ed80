// What a page shows in place of content.
import type { ComponentChildren } from "preact";
import { type Right, rolesWith } from "../model/roles.ts";
import type { Loaded } from "../state/hooks.ts";
import { session, useRight } from "../state/session.ts";
import { Notice, type Parent } from "./basics.tsx";
import { Icon, type IconName } from "./icon.tsx";

export const Empty = ({ icon, title, children }: Parent & { icon: IconName; title: string }) => (
  <div class="empty">
    <Icon name={icon} />
    <strong>{title}</strong>
    {children && <p>{children}</p>}
  </div>
);

export const Loading = ({ what = "Loading" }: { what?: string }) => (
  <div class="loading" role="status" aria-label={what}>
    <i />
    <i />
    <i />
  </div>
);

const Forbidden = ({ children }: Parent) => (
  <Empty icon="secrets" title="Your role does not allow this">
    {children}
  </Empty>
);

export function Needs({ right, children }: Parent & { right: Right }) {
  const role = session.use()?.Role ?? "unknown";
  return useRight(right) ? (
    <>{children}</>
  ) : (
    <Forbidden>
      It needs the role {new Intl.ListFormat("en", { type: "disjunction" }).format(rolesWith(right))}. Yours is {role}.
    </Forbidden>
  );
}

export function Await<T>({ loaded: { value, error }, children }: { loaded: Loaded<T>; children: (value: T) => ComponentChildren }) {
  if (error?.status === 403) return <Forbidden>{error.message}</Forbidden>;
  if (value === undefined)
    return error ? (
      <Empty icon="warn" title="This cannot be loaded now">
        {error.message}
      </Empty>
    ) : (
      <Loading />
    );
  return (
    <>
      {error && (
        <Notice tone="warn" title="This may be out of date.">
          {error.message}
        </Notice>
      )}
      {children(value)}
    </>
  );
}
