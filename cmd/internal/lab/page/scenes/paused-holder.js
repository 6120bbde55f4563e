// @ts-check
/** A holder is paused between its lease check and its write. Its late write corrupts the ledger until fencing is switched on. */

import { act, after, automatic, between, fact, factsOf, span, wokeTooEarly } from './story.js';

/** @typedef {import('../types.js').State} State */
/** @typedef {import('./index.js').Step} Step */
/** @typedef {import('./index.js').Action} Action */

/** A's first grant with which it wrote and which it then released, or null. @param {State} state */
function completedRun(state) {
	return state.events.find((grant) => grant.kind === 'acquired' && grant.who === 'A'
		&& ['wrote', 'released'].every((kind) => after(state, grant, kind, 'A')?.token === grant.token)) ?? null;
}

/** @param {State} state */
const hasRun = (state) => completedRun(state) !== null;

/** An action of A's first run, which stays done after the release. @param {Action} action @returns {Action} */
const ofFirstRun = (action) => ({ ...action, done: (state) => action.done(state) || hasRun(state) });

/** @type {Action} */
const releaseA = {
	label: 'A releases', text: 'Press “release” on A.', watch: 'The lock becomes free at once, without waiting for the lease to expire.',
	sights: ['service', 'ledger'], target: { do: 'release', worker: 'A' }, done: hasRun,
};

/** @type {Action} */
const acquireAgain = {
	...act.acquireA, label: 'A acquires again', text: 'Press “acquire” on A again.', watch: 'A gets a new lease, with the next token.',
	done: (state) => hasRun(state) && act.acquireA.done(state),
};

/** @type {Step} */
const happy = {
	id: 'happy-path', title: 'One holder',
	story: 'Two billing workers run so that either can fail. A has an invoice to write, and B a later correction to it. A lock makes them take turns.',
	actions: [
		{
			...act.acquireA, text: 'Give A a value to write, or keep this one. Then press “acquire” on worker A.',
			watch: 'A gets the lock for a limited time (a lease) and a number that rises with every grant (a fencing token).',
		},
		act.renewA, act.writeA, releaseA,
	].map(ofFirstRun),
	done: hasRun,
	off: (state) => spoiled(state) || (state.workers.A.stopped ? 'A is paused, but this step needs a running holder.' : ''),
	proved: (state) => {
		const grant = completedRun(state);
		return `A got token ${grant?.token} in ${span(grant?.tookMs ?? 0)}, wrote safely and released the lock. `
			+ 'A holder that renews its lease keeps the lock until it is done.';
	},
};

/** @type {Step} */
const pause = {
	id: 'pause', title: 'The holder pauses',
	story: 'A runs its job again. Real programs freeze without warning: a long garbage collection, a suspended VM. Here, SIGSTOP does the same to A.',
	actions: [acquireAgain, act.pauseA, act.waitForExpiry],
	done: fact((f) => f.expired),
	off: spoiled,
	proved: (state) => {
		const { a, look, stop, expired } = factsOf(state);
		return `A saw ${span(look?.leftMs ?? 0)} of its lease left, and was paused ${between(look, stop)} later; `
			+ `after ${between(stop, expired)} the service freed the lock, but A still thinks it holds ${a?.token}.`;
	},
};

/** @type {Step} */
const next = {
	id: 'next-holder', title: 'The next holder',
	story: 'To the service, a paused worker looks like a dead one. The lock is free, so B can write its correction.',
	actions: [act.acquireB, act.writeB],
	done: fact((f) => f.bWrote),
	off: (state) => spoiled(state) || aNotPaused(state) || wokeTooEarly(state),
	proved: (state) => {
		const { a, b } = factsOf(state);
		return `B wrote with token ${b?.token} while A still has ${a?.token}: two workers think they hold the lock, and the service did nothing wrong.`;
	},
};

/** @type {Step} */
const zombie = {
	id: 'zombie', title: 'The late write', overtakes: true,
	story: 'The garbage collection ends. A does not know that any time has passed, and its next instruction is the write.',
	actions: [act.wakeA],
	done: (state) => factsOf(state).bWrote !== null && factsOf(state).late?.kind === 'wrote' && state.ledger.corrupted.length > 0,
	off: (state) => spoiled(state) || wokeTooEarly(state) || (factsOf(state).late ? '' : aNotPaused(state) || bHasNotWritten(state)),
	proved: (state) => {
		const { late, woken } = factsOf(state);
		const writesOfB = state.events.filter((e) => e.kind === 'wrote' && e.who === 'B');
		const lost = writesOfB.findLast((e) => Number(e.seq) < Number(late?.seq));
		return `${between(woken, late)} after it woke, A replaced B’s “${lost?.value}” with “${late?.value}”. `
			+ 'A paused holder cannot learn of its loss before its write arrives, so every fix that works is at the resource.';
	},
};

/** @type {Step} */
const fenced = {
	id: 'fenced', title: 'Fencing', fresh: true,
	story: 'A cannot stop itself, so the database must. This is fencing: its gate refuses any token lower than the highest it has seen.',
	actions: [
		{
			label: 'reset', text: 'Press “Reset”.', watch: 'You get a new service, new workers and a clean ledger.',
			sights: ['ledger'],
			target: 'reset', done: (state) => state.ledger.corrupted.length === 0,
		},
		{
			label: 'fencing on',
			text: 'Switch on “fencing” at the gate.',
			watch: 'The gate closes. The lab then repeats steps 1 to 3 for you.',
			sights: ['gate'],
			target: 'compare', done: (state) => state.gate.compare || Boolean(factsOf(state).late),
		},
		...[ofFirstRun(act.acquireA), ofFirstRun(act.writeA), releaseA, acquireAgain, act.pauseA].map(automatic),
		act.waitForExpiry, ...[act.acquireB, act.writeB].map(automatic),
		{ ...act.wakeA, watch: 'The gate’s barrier, and the sign on it.', sights: ['gate', 'ledger'] },
	],
	done: (state) => factsOf(state).late?.kind === 'refused',
	off: wokeTooEarly,
	proved: (state) => {
		const { late } = factsOf(state);
		return `${late?.token} < ${late?.mark}, so the gate refused A’s late write. A knew no more than before; the resource made the difference. `
			+ 'B had armed the gate by showing its token before it read the ledger, as every program must.';
	},
};

/** Says why none of the steps without fencing can be finished in this round, or ''. @param {State} state @returns {string} */
function spoiled(state) {
	const late = state.ledger.rows.find((row) => row.bad);
	if (late) {
		return `The ledger is red because ${late.worker} wrote with token ${late.token} after its lease had expired. This step needs a clean one.`;
	}
	return state.gate.compare ? 'Fencing is on, but this step shows what happens without it.' : '';
}

/** @param {State} state @returns {string} */
function aNotPaused(state) {
	return factsOf(state).expired ? '' : 'This step needs A to be paused, with an expired lease.';
}

/** @param {State} state @returns {string} */
function bHasNotWritten(state) {
	return factsOf(state).bWrote ? '' : 'B has not written yet, and this step begins after that.';
}

/** @type {import('./index.js').Scene} */
export const pausedHolder = {
	name: 'paused-holder',
	title: 'Two holders, one ledger',
	lead: 'A real lock service and two real workers. One pause is enough to corrupt an invoice.',
	settings: { setup: 'lease', compare: false },
	gradual: true,
	steps: [happy, pause, next, zombie, fenced],
	closing: {
		title: 'At no point could A have known',
		text: (state) => {
			const { look, stop } = factsOf(state);
			return [
				`A did check: ${between(look, stop)} before it was paused, it had ${span(look?.leftMs ?? 0)} left. `
				+ 'A pause can always come right after the last check, so only the resource can stop the write.',
				'To fence a program of your own on PostgreSQL or MySQL, start it with “holdfast run NAME --fence DATABASE_URL -- COMMAND”.',
			];
		},
		moment: (state) => factsOf(state).look?.seq ?? null,
	},
};
