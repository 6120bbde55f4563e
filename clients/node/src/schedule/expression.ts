// croner matches the fields against the wall clock. The rule for summer time is here, because no library has that of the command.
import { Cron, CronPattern } from "croner";
import { InvalidError, messageOf } from "../errors.js";
import type { Zone } from "./zone.js";

const names = new Map([
  ["@hourly", "0 * * * *"],
  ["@daily", "0 0 * * *"],
  ["@midnight", "0 0 * * *"],
  ["@weekly", "0 0 * * 0"],
  ["@monthly", "0 0 1 * *"],
  ["@yearly", "0 0 1 1 *"],
  ["@annually", "0 0 1 1 *"],
]);

// croner also reads L, W and #, which the command refuses.
const value = "(\\d+|[a-z]{3})";
const item = `${value}(-${value}(/\\d+)?)?`;
const fieldFormat = new RegExp(`^(\\*(/\\d+)?|${item}(,${item})*)$`);
// At the end of a range, croner can read sun as 7, and so as the whole week. For the command, this is one day.
const sundayToSunday = /(^|,)(0+|sun)-sun/;

/** One cron expression. Times are Unix seconds, and so is a reading of the wall clock. */
export class Expression {
  /** The same for all spellings. */
  readonly meaning: string;
  readonly #matcher: Cron;
  readonly #anyMinute: boolean;
  readonly #anyHour: boolean;

  constructor(
    private readonly text: string,
    private readonly zone: Zone,
  ) {
    const fields = (names.get(text) ?? text).toLowerCase().split(" ");
    if (fields.length !== 5 || !fields.every((field) => fieldFormat.test(field))) {
      throw this.#error("want five fields (minute, hour, day, month, weekday) like 5, 1,15, mon-fri, */10 or 5-59/10, or a name like @daily");
    }
    if (sundayToSunday.test(fields[4]!)) {
      throw this.#error("schedulers disagree about a range from Sunday to Sunday: write sun, or * for every day");
    }
    const [anyMinute = false, anyHour = false, anyDay, , anyWeekday] = fields.map((field) => field.startsWith("*"));
    this.#anyMinute = anyMinute;
    this.#anyHour = anyHour;
    try {
      // As in cron, a day field that begins with a star makes both of them count.
      this.#matcher = new Cron(fields.join(" "), { utcOffset: 0, domAndDow: Boolean(anyDay || anyWeekday) });
    } catch (error) {
      throw this.#error(messageOf(error));
    }
    const { minute, hour, day, month, dayOfWeek } = new CronPattern(fields.join(" "));
    this.meaning = JSON.stringify([minute, hour, day, month, dayOfWeek, anyDay, anyWeekday]);
  }

  /** Returns the first occurrence after a time, or with -1 the last one before it. */
  nearest(time: number, sign: 1 | -1): number {
    // Around a change of summer time, the wall clock's order is not that of time.
    const firstWall = time + sign * Math.min(...this.zone.offsetsAround(time).map((offset) => sign * offset));
    let least = Infinity; // times the sign
    for (const wall of this.#walls(firstWall - sign, sign)) {
      if (this.zone.offsetsAround(wall).every((offset) => sign * (wall - offset) >= least)) break;
      for (const instant of this.#instants(wall)) {
        if (sign * instant > sign * time) least = Math.min(least, sign * instant);
      }
    }
    if (least === Infinity) throw this.#error("it never occurs: check its day and month");
    return sign * least;
  }

  *#walls(begin: number, sign: 1 | -1): Generator<number> {
    const step = (from: Date): Date | null | undefined => (sign > 0 ? this.#matcher.nextRun(from) : this.#matcher.previousRuns(1, from)[0]);
    for (let wall = step(new Date(begin * 1000)); wall; wall = step(wall)) yield wall.getTime() / 1000;
  }

  /** Returns when cron starts a job for this reading of the wall clock. */
  #instants(wall: number): number[] {
    const [before, after] = this.zone.offsetsAround(wall);
    // It is shown twice if the clock was set back.
    const shown = [before, after].filter((offset) => this.zone.offsetAt(wall - offset) === offset).map((offset) => wall - offset);
    if (shown.length > 0) return this.#anyMinute || this.#anyHour ? shown : shown.slice(0, 1);
    // The clock has skipped it, so it occurs at the moment of the change.
    return this.#anyHour ? [] : [this.zone.changeBetween(wall - after, wall - before)];
  }

  #error(cause: string): InvalidError {
    return new InvalidError(`schedule ${JSON.stringify(this.text)}: ${cause}`);
  }
}
