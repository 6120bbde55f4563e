// @ts-check
/** The same pause on five Redis servers: harmless for a report, harmful for a card charge. */

import { act, automatic, factsOf, shortPause, wokeTooEarly } from './story.js';

/** @typedef {import('./index.js').Step} Step */
/** @typedef {import('./index.js').Action} Action */

/** Keeps the Redis servers in view instead of the timeline. @param {Action} action @returns {Action} */
const withServers = (action) => ({ ...action, sights: [...action.sights.filter((sight) => sight !== 'timeline'), 'servers'] });

const pause = shortPause.map(withServers);
const acquireA = { ...act.acquireA, watch: 'A stores the same random value on each Redis server. Three of five make it the holder.' };

/** Says that nobody can get the lock, until B has written, or ''. @param {import('../types.js').State} state */
function noMajority(state) {
	const dead = state.servers.filter((server) => server.pid === 0);
	return dead.length > state.servers.length / 2 && !factsOf(state).bWrote
		? 'This step needs three running Redis servers.' : '';
}

/** @type {Step} */
const report = {
	id: 'report', title: 'A nightly report',
	story: 'The holder builds tonight’s report unless it already exists. This lock is for efficiency: it only saves work.',
	actions: [acquireA, ...pause],
	done: (state) => state.ledger.duplicate,
	off: (state) => (state.ledger.rows.length > 0 && !factsOf(state).bWrote
		? 'The report already exists, so there is nothing left to build.' : wokeTooEarly(state) || noMajority(state)),
	proved: (state) => `The report was built ${state.ledger.rows.length} times: when a lock is only for efficiency, a pause costs one duplicate.`,
};

/** @type {Step} */
const charge = {
	id: 'charge', title: 'A card charge', fresh: true,
	story: 'Now the holder reads a prepaid card’s balance, subtracts a charge and writes the result. This lock is for correctness.',
	controls: [{ id: 'charge-card', label: 'Charge a card', request: () => ({ do: 'reset', setup: 'redlock-charge' }) }],
	actions: [
		{
			label: 'change the job', text: 'Press “Charge a card”.', watch: 'The ledger starts again with the card’s balance.',
			sights: ['ledger'], target: 'charge-card', done: (state) => state.setup === 'redlock-charge',
		},
		automatic(acquireA), ...pause,
	],
	done: (state) => factsOf(state).bWrote !== null && state.ledger.corrupted.length > 0,
	off: (state) => wokeTooEarly(state) || (state.setup === 'redlock-charge' ? noMajority(state) : ''),
	proved: (state) => `B’s charge was lost, and the gate cannot tell whether ${factsOf(state).a?.token} or ${factsOf(state).b?.token} `
		+ 'is older: Redlock alone is enough for efficiency, but not for correctness.',
};

/** @type {import('./index.js').Scene} */
export const redlock = {
	name: 'redlock',
	title: 'Efficiency or correctness',
	lead: 'Redlock on five real Redis servers. What a pause costs depends on the job.',
	settings: { setup: 'redlock-report', compare: false },
	steps: [report, charge],
	stepAfterReset: (state) => (state.setup === 'redlock-charge' ? 2 : 1),
	closing: {
		title: 'The Redlock debate',
		text: () => [
			'Martin Kleppmann was right that Redlock relies on timing and has no rising token to fence with.',
			'Its author, Salvatore Sanfilippo, was right that this pause defeats every expiring lock, and that a unique value can protect data too: '
			+ 'store it in the resource before reading, and write only if it is still there.',
			'Either way, the resource must check each write.',
		],
	},
};
