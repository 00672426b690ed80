// What the roles of docs/reference/roles.md may do. This only decides what the page offers: the daemon checks every request.

const ROLES = {
  /** History, logs, usage, routes, secrets' names and volumes. */
  inspect: ["viewer", "deployer", "admin"],
  /** Change services, and run commands in their tasks. */
  deploy: ["deployer", "admin"],
  /** Run the doctor and see the backups and the floating addresses. */
  examine: ["viewer", "admin"],
  /** Change nodes, renew certificates, and see the receivers of notifications. */
  administer: ["admin"],
};

export type Right = keyof typeof ROLES;

export const rolesWith = (right: Right) => ROLES[right];
