// Finds the occurrences of a cron schedule, as `holdfast run --schedule` does. The cases are in clients/conformance/testdata/schedules.json.
import { InvalidError } from "../errors.js";
import { Expression } from "./expression.js";
import { Zone } from "./zone.js";

/** A scheduler's clock may be this many seconds ahead. */
const skew = 5;
const maxBytes = 256;

/** A parsed schedule. Times are Unix seconds. */
export class Calendar {
  readonly cron: string;
  readonly zone: Zone;
  readonly #expressions: Expression[];

  constructor(cron: string, zone: string) {
    const texts = cron.split(";").map((text) => text.trim().replace(/\s+/g, " "));
    this.cron = texts.join("; ");
    this.zone = new Zone(zone);
    if (Buffer.byteLength(this.toString()) > maxBytes) throw new InvalidError(`the schedule has over ${maxBytes} bytes with its time zone`);
    this.#expressions = texts.map((text) => new Expression(text, this.zone));
    this.next(Math.floor(Date.now() / 1000)); // It may never occur.
  }

  /** Returns the form that a run records. */
  toString(): string {
    return `TZ=${this.zone.name} ${this.cron}`;
  }

  /** Returns the occurrence that a start belongs to, and the next one. */
  occurrence(now: number): { at: number; next: number } {
    const time = Math.floor(now) + skew;
    return { at: Math.max(...this.#expressions.map((expression) => expression.nearest(time + 1, -1))), next: this.next(time) };
  }

  next(time: number): number {
    return Math.min(...this.#expressions.map((expression) => expression.nearest(time, 1)));
  }

  /** Reports whether it has all of the other's expressions, however they are spelled, in a zone with the same offsets. */
  includes(other: Calendar, now: number): boolean {
    const own = this.#expressions.map(({ meaning }) => meaning);
    return other.#expressions.every(({ meaning }) => own.includes(meaning)) && this.zone.agreesWith(other.zone, now);
  }

  is(other: Calendar | undefined, now: number): boolean {
    return other !== undefined && this.includes(other, now) && other.includes(this, now);
  }
}
