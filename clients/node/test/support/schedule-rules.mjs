// One entry point for importSource, so that these modules share their classes.
export { Calendar } from "../../src/schedule/calendar.ts";
export { Occurrence, isOverdue } from "../../src/schedule/occurrence.ts";
