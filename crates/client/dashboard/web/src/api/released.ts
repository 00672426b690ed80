// The one reader of messages, for daemons up to 0.3.0, which send no reasons and no codes.

export function taskReason(error: string): string {
  if (error.startsWith("restart ")) return "restart-delay";
  return error.includes("waits for volume") ? "volume" : "";
}

/** Whether a task's error continues a sentence that begins with the task's name. */
export const isPredicate = (error: string) => error.startsWith("waits ");

export function errorCode(message: string): string {
  if (message.includes("out of sequence")) return "out-of-sequence";
  return message.includes("does not have a leader") ? "no-leader" : "";
}
