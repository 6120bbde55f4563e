import { InvalidError } from "../errors.js";
import { quote } from "../validate.js";

export const day = 86_400;

// Intl also reads offsets, and abbreviations such as PST, which the command refuses.
const zoneName = /^(UTC|GMT|[a-z]+(\/[\w+-]+)+)$/i;

/** A time zone. Times and offsets are in seconds. */
export class Zone {
  readonly name: string;
  readonly #format: Intl.DateTimeFormat;

  constructor(name: string) {
    const format = zoneName.test(name) ? formatOf(name) : undefined;
    if (!format) throw new InvalidError(`unknown time zone ${quote(name)}: want a name such as Europe/Berlin or UTC`);
    // Intl corrects the case, but it also replaces some names with older ones.
    const { timeZone } = format.resolvedOptions();
    this.name = timeZone.toLowerCase() === name.toLowerCase() ? timeZone : name;
    this.#format = format;
  }

  /** Returns how far the zone is ahead of UTC. */
  offsetAt(time: number): number {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(this.#format.format(time * 1000)) ?? [];
    return (sign === "-" ? -60 : 60) * (60 * Number(hours) + Number(minutes));
  }

  /** Returns the offsets before and after any change near a time. */
  offsetsAround(time: number): [number, number] {
    return [this.offsetAt(time - day), this.offsetAt(time + day)];
  }

  /** Returns the moment of the one change between two times. */
  changeBetween(before: number, after: number): number {
    const offset = this.offsetAt(after);
    while (after - before > 1) {
      const middle = Math.floor((before + after) / 2);
      if (this.offsetAt(middle) === offset) after = middle;
      else before = middle;
    }
    return after;
  }

  /** Reports whether two zones agree on each day of the year after `now`. */
  agreesWith(other: Zone, now: number): boolean {
    if (this.name === other.name) return true;
    const days = Array.from({ length: 366 }, (_, index) => now + index * day);
    return days.every((time) => this.offsetAt(time) === other.offsetAt(time));
  }
}

function formatOf(timeZone: string): Intl.DateTimeFormat | undefined {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  } catch {
    return undefined;
  }
}
