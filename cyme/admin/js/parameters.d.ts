/* The types of parameters.js, which the branch generates (cyme/api/page/parameters.py). */

export interface Parameter {
  name: string;
  kind: string;
  label: string;
  effect: "live" | "restart" | "pool" | "start-stop" | "place";
  role: "operator" | "admin";
  hint?: string;
  least?: number;
  most?: number;
  choices?: string[];
  usual?: string;
  group?: string;
  isSecret?: boolean;
}

export const PARAMETERS: Record<"app" | "instance" | "queue" | "schedule", Parameter[]>;
export const GROUPS: string[];
export const GROWING_POOLS: string[];
export const NAME_CHARS_MAX: number;
