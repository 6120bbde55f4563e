import { invalid } from "../validate.js";
import { Calendar } from "./calendar.js";

/** When a job is due. Pass it to `runOnceFor` in place of a key. */
export class Schedule {
  /** The cron expressions. */
  readonly cron: string;
  /** The name of the time zone. */
  readonly zone: string;

  /**
   * @param cron - Five fields (minute, hour, day, month, weekday), or a name such as `@daily`. Semicolons separate several expressions.
   * @param zone - The scheduler's time zone, such as `Europe/Berlin` or `UTC`.
   * @throws `InvalidError` if either is wrong, or the schedule never occurs.
   */
  constructor(cron: string, zone: string) {
    if (typeof cron !== "string") throw invalid("the schedule", cron, "five cron fields in a string");
    if (typeof zone !== "string") throw invalid("the schedule's time zone", zone, "a name such as Europe/Berlin or UTC");
    const calendar = new Calendar(cron, zone);
    this.cron = calendar.cron;
    this.zone = calendar.zone.name;
  }
}
