// The actions on services, stacks and nodes. A user who may not use one does not see its button.
import type { StackHistory, StackRestore } from "../api/stacks.ts";
import type { Parent } from "../components/basics.tsx";
import type { Host, ShownService } from "../model/cluster.ts";
import { shortImage } from "../model/format.ts";
import { isJob, replicasOf } from "../model/health.ts";
import type { Right } from "../model/roles.ts";
import { force, scale } from "../model/specs.ts";
import { changedSince, isOfRelease } from "../model/stacks.ts";
import { outage } from "../state/cluster.ts";
import { useHistory } from "../state/history.ts";
import { useAllowed } from "../state/refusals.ts";
import { useRight } from "../state/session.ts";
import { changeImage, promote, rollBack, setAvailability, update } from "./changes.ts";
import { type Action, openAction } from "./dialog.tsx";
import { promoteStack, rollBackStack, undoRestore } from "./stacks.ts";

interface ButtonProps extends Parent {
  right: Right;
  /** The names of the services that the action changes. */
  of?: string[];
  action: Action;
  primary?: boolean;
}

function Button({ right, of, action, primary, children }: ButtonProps) {
  const [isCutOff, hasRight, { isAllowed }] = [Boolean(outage.use()), useRight(right), useAllowed("Change", of ?? [])];
  if (!hasRight || (of && !isAllowed)) return null;
  return (
    <button class={primary ? "button primary" : "button"} disabled={isCutOff} onClick={() => openAction.set(action)}>
      {children}
    </button>
  );
}

const Field = ({ label, children }: Parent & { label: string }) => (
  <label class="field">
    <span>{label}</span>
    {children}
  </label>
);

const scaling = ({ id, name }: ShownService, replicas: number): Action => ({
  title: `Scale ${name}`,
  description: "Sets the number of tasks.",
  needsInput: true,
  fields: (
    <Field label="Replicas">
      <input name="replicas" type="number" min={0} step={1} required defaultValue={`${replicas}`} />
    </Field>
  ),
  preview: (field) => update(id, (spec) => scale(spec, field("replicas"))),
});

const imageChange = ({ id, name, image }: ShownService): Action => ({
  title: `Change the image of ${name}`,
  description: "Replaces the tasks in a rolling update, with the service's update settings.",
  needsInput: true,
  fields: (
    <>
      <Field label="Image">
        <input
          name="image"
          class="mono"
          required
          pattern="\s*\S+\s*"
          spellcheck={false}
          autocomplete="off"
          defaultValue={shortImage(image).split("@")[0]}
        />
      </Field>
      <label class="check">
        <input name="pin" type="checkbox" defaultChecked /> Ask the registry for the digest
      </label>
    </>
  ),
  preview: (field) => changeImage(id, field("image"), field("pin") !== ""),
});

const forcing = ({ id, name, service }: ShownService): Action => ({
  title: isJob(service) ? `Run ${name} now` : `Force an update of ${name}`,
  description: isJob(service) ? "Starts a new run, which replaces one in progress." : "Replaces every task, although nothing has changed.",
  preview: () => update(id, force),
});

export function RollBack({ service: { id, name }, revision }: { service: ShownService; revision?: number }) {
  const action = {
    title: revision ? `Roll back ${name} to revision ${revision}` : `Roll back ${name}`,
    description: `Returns to ${revision ? "an earlier spec" : "the spec before the last update"}, with the service's rollback settings.`,
    preview: () => rollBack(id, revision),
  };
  return (
    <Button right="deploy" of={[name]} action={action}>
      {revision ? `Roll back to ${revision}` : "Roll back"}
    </Button>
  );
}

/** The decisions that an update can wait for. If a deploy has begun it, they concern the whole stack. */
export function UpdateActions({ service: shown }: { service: ShownService }) {
  const { id, name, service } = shown;
  const promotion = { title: `Promote ${name}`, description: "Continues the update beyond its canaries.", preview: () => promote(id) };
  const { value: history, error } = useHistory(shown.stack, [shown]);
  if (shown.stack && !history && !error) return null;
  if (history && isOfRelease(history, shown))
    return (
      <>
        {history.RollbackTo > 0 && (
          <RollBackStack name={shown.stack} history={history} to={history.RollbackTo}>
            Roll back {shown.stack}
          </RollBackStack>
        )}
        {service.Starling?.Canary === "healthy" && <PromoteStack name={shown.stack} of={[name]} />}
      </>
    );
  return (
    <>
      {service.PreviousSpec && <RollBack service={shown} />}
      {service.Starling?.Canary === "healthy" && (
        <Button right="deploy" of={[name]} action={promotion} primary>
          Promote
        </Button>
      )}
    </>
  );
}

export function ServiceActions({ service }: { service: ShownService }) {
  const [replicas, of] = [replicasOf(service.service), [service.name]];
  return (
    <>
      {replicas !== undefined && (
        <Button right="deploy" of={of} action={scaling(service, replicas)}>
          Scale
        </Button>
      )}
      <Button right="deploy" of={of} action={imageChange(service)}>
        Change image
      </Button>
      <Button right="deploy" of={of} action={forcing(service)}>
        {isJob(service.service) ? "Run now" : "Force update"}
      </Button>
      <UpdateActions service={service} />
    </>
  );
}

export function RollBackStack({ name, history, to, children }: Parent & { name: string; history: StackHistory; to: number }) {
  const action = {
    title: `Roll back ${name} to revision ${to}`,
    description: "Returns all services of the stack together, and records that as a new revision.",
    preview: () => rollBackStack(name, to),
  };
  return (
    <Button right="deploy" of={changedSince(history, to)} action={action}>
      {children}
    </Button>
  );
}

export function PromoteStack({ name, of }: { name: string; of: string[] }) {
  const action = {
    title: `Promote ${name}`,
    description: "Continues all updates of the stack beyond their canaries.",
    preview: () => promoteStack(name),
  };
  return (
    <Button right="deploy" of={of} action={action} primary>
      Promote all
    </Button>
  );
}

export function UndoRestore({ name, restore }: { name: string; restore: StackRestore }) {
  const action = {
    title: `Undo the restore of ${name}`,
    description: "Stops the services of its volumes, gives those their former data, and starts the services again.",
    preview: () => undoRestore(name, restore.Number),
  };
  return (
    <Button right="administer" action={action}>
      Undo restore
    </Button>
  );
}

const draining = ({ id, name }: Host): Action => ({
  title: `Drain ${name}`,
  description:
    "Moves all tasks off the node and keeps new ones away. Volumes with a standby move along. A task with another volume stops and waits for the node.",
  fields: (
    <>
      <Field label="Order">
        <select name="order">
          <option value="">As each service is updated</option>
          <option value="stop-first">Stop a task, then start its replacement</option>
          <option value="start-first">Start the replacement first</option>
        </select>
      </Field>
      <Field label="Tasks at a time">
        <input name="parallelism" type="number" min={1} step={1} placeholder="All" />
      </Field>
    </>
  ),
  preview(field) {
    const drain = { Order: field("order"), Parallelism: Number(field("parallelism")) };
    return setAvailability(id, "drain", drain.Order === "" && drain.Parallelism === 0 ? null : drain);
  },
});

export function NodeActions({ host }: { host: Host }) {
  const availability = host.node.Spec.Availability;
  const activation = {
    title: `Activate ${host.name}`,
    description: "Lets the node take new tasks. Tasks that run elsewhere stay there.",
    preview: () => setAvailability(host.id, "active"),
  };
  return (
    <>
      {availability !== "drain" && (
        <Button right="administer" action={draining(host)}>
          Drain
        </Button>
      )}
      {availability !== "active" && (
        <Button right="administer" action={activation} primary>
          Activate
        </Button>
      )}
    </>
  );
}
