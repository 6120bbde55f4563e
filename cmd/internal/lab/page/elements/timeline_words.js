// @ts-check
/** What happened, in words: the timeline's names and the line below it. */

import { instant, seconds } from './dom.js';

/** @typedef {import('../types.js').LabEvent} LabEvent */
/** @typedef {import('../types.js').State} State */

/** @param {number|undefined} ms */
const left = (ms) => `${seconds(ms ?? 0)} s`;

/** @type {Record<string, (event:LabEvent, who:string) => string>} */
const words = {
	round: (event) => `a new round: the last token was ${event.lastToken ?? 0}`,
	started: (event, who) => `${who} started as process ${event.pid ?? ''}`,
	value: (event, who) => `${who} was given the value “${event.value ?? ''}”`,
	compare: (event) => (event.on ? 'fencing was switched on' : 'fencing was switched off'),
	queued: (_, who) => `${who} asked for the lock and waits`,
	acquired: (event, who) => `${who} holds the lock with ${event.token}, after ${(event.tookMs ?? 0).toFixed(1)} ms`,
	pulse: (event, who) => `${who} renewed its lease: ${left(event.leftMs)} left in its view`,
	heard: (event) => `the service heard from ${event.worker ?? 'the holder'}: ${left(event.ttlLeftMs)} left in its view`,
	looked: (event, who) => `${who} checked its lease: ${left(event.leftMs)} left`,
	paused: (event, who) => (event.poised
		? `${who} was paused between its lease check and its write` : `${who} was paused`),
	woken: (event, who) => `${who} resumed after a pause of ${left(event.pausedMs)}`,
	wrote: (event, who) => `${who} wrote “${event.value ?? ''}” with ${event.token}`,
	refused: (event) => `the gate refused token ${event.token}: it is lower than ${event.mark}; nothing was written`,
	released: (event, who) => `${who} released the lock with ${event.token}`,
	'gave-up': (_, who) => `${who} stopped waiting`,
	lost: (event, who) => `${who} knows that it lost ${event.token ?? 'its lease'}`,
	killed: (_, who) => `${who} was killed`,
	ended: (_, who) => `${who}'s process exited unexpectedly`,
	error: (event) => event.text ?? 'an error',
	corrupted: () => 'the ledger is corrupted: an update was lost',
	'svc-queued': (event) => `the service put ${event.worker} into the queue`,
	'svc-granted': (event) => `the service gave ${event.worker} the lock with ${event.token}`,
	'svc-freed': (event) => `the service freed ${event.worker}'s lock${event.cause ? `: ${event.cause}` : ''}`,
	'server-killed': (event) => `server ${event.server} was killed`,
	'svc-left': (event) => `${event.worker} left the queue`,
};

/** An event as a sentence without its time. @param {LabEvent} event */
export function eventWords(event) {
	const tell = Object.hasOwn(words, event.kind) ? words[event.kind] : undefined;
	return tell ? tell(event, event.who ?? '') : event.kind;
}

/** An event as a sentence with its time. @param {State} state @param {number} seq @returns {string} */
export function tellSeq(state, seq) {
	const event = state.events.find((one) => one.seq === seq);
	if (event) {
		return `${instant(event.atMs)} s: ${eventWords(event)}`;
	}
	const tick = state.timeline.ticks.find((one) => one.seq === seq);
	return tick ? `${instant(tick.at)} s: ${tick.lane === 'service'
		? `the service heard from the holder of ${tick.token}: ${left(tick.leftMs)} left in its view`
		: `${tick.lane} renewed its lease: ${left(tick.leftMs)} left in its view`}` : '';
}
