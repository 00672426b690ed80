import type { Difference } from "../api/types.ts";
import { changedLines } from "../model/diff.ts";

export const Diff = ({ differences }: { differences: Difference[] }) => (
  <ul class="diff" aria-label="Differences">
    {differences.map((difference) => {
      const { removed, added } = changedLines(difference);
      return (
        <li>
          <span>{difference.Path}</span>
          {removed.map((line) => (
            <del>{line}</del>
          ))}
          {added.map((line) => (
            <ins>{line}</ins>
          ))}
        </li>
      );
    })}
  </ul>
);
