// @ts-check
/**
 * The page's line to its world: makes the world, or finds the one this tab had before a reload; hears its journal as a
 * stream, or by polling when the lab asks for that (a browser has only six connections to one host, for all tabs
 * together); takes the visitor's actions to it; and keeps trying while the lab is away.
 */

import { keep, recall } from './kept.js';

/** @typedef {import('./types.js').LabEvent} LabEvent */
/** @typedef {'starting'|'live'|'polling'|'lost'|'ended'} Connection */
/** @typedef {{ok:true, seq:number}|{ok:false, text:string, status:number}} Answer status 0: no answer came */
/** @typedef {object} WorldSettings
 * @property {string} [setup]
 * @property {number} [ttlMs]
 * @property {boolean} [compare]
 * @property {{A?:string, B?:string}} [values]
 */
/** @typedef {object} Listener
 * @property {(event: LabEvent) => void} event
 * @property {(atMs: number) => void} clock
 * @property {(how: Connection, text: string) => void} connection
 * @property {(world: string) => void} world this is now the page's world; nothing of another one is true any more
 * @property {() => WorldSettings} settings with which to begin a new one
 */

/** Where the lab's API is. */
export const api = '/lab/v1';

const stored = 'holdfast-lab-world';
const storedScene = 'holdfast-lab-scene';
/** Set between a page's end and the start of the tab's next one. A duplicated tab copies the storage without it. */
const storedLeft = 'holdfast-lab-left';
const pollMs = 200;
/** A stream says the time every second; it counts as dead after this many silent timer ticks. Elapsed time would blame it for a busy page. */
const silentTicks = 5;
const retryMs = { first: 250, most: 2000 };
/** How long an answer may take: to what begins a world or a round, and to a question. */
const answerMs = { POST: 60000, GET: 3000 };

const away = 'The lab does not answer. If you stopped it, start it again; this page keeps trying to reconnect.';

/** One page's line to one world at a time. */
export class Feed {
	#tell;
	#world = '';
	#seq = 0;
	/** Counts up whenever the line is made anew; what belongs to an older count stops by itself. */
	#turn = 0;
	/** @type {EventSource|null} */
	#stream = null;
	#silence = 0;
	/** @type {Connection} */
	#how = 'starting';
	/** @type {() => void} */
	#letGoOfLock = () => {};

	/** @param {Listener} listener */
	constructor(listener) {
		this.#tell = listener;
		setInterval(() => this.#watchSilence(), 1000);
		addEventListener('pagehide', () => keep(storedLeft, 'yes'));
	}

	/** The world's id, or ''. @returns {string} */
	get world() {
		return this.#world;
	}

	/** Whether the journal comes as a stream now. @returns {boolean} */
	get streaming() {
		return this.#how === 'live';
	}

	/** Resumes this tab's world after a reload, or begins one. A world of another scene is ended. @param {string} scene */
	async start(scene) {
		const before = recall(stored);
		const sameTab = recall(storedLeft) !== '' || wasReloaded();
		keep(storedLeft, '');
		if (/^[\w-]{20,64}$/.test(before) && await this.#own(before, sameTab)) {
			if (recall(storedScene) === scene) {
				this.#take(before);
				await this.#find(++this.#turn, false);
				return;
			}
			await send('POST', `${api}/worlds/${before}/end`);
		}
		keep(stored, '');
		keep(storedScene, scene);
		await this.begin();
	}

	/** Begins a new world. */
	async begin() {
		const turn = ++this.#turn;
		this.#close();
		this.#connection('starting', '');
		for (let wait = retryMs.first; turn === this.#turn; wait = Math.min(retryMs.most, wait * 2)) {
			const answer = await send('POST', `${api}/worlds`, this.#tell.settings());
			if (turn !== this.#turn) {
				return;
			}
			if (answer.status === 201 && typeof answer.body.world === 'string') {
				await this.#own(answer.body.world, false);
				this.#take(answer.body.world);
				this.#open(turn);
				return;
			}
			if (answer.status !== 0) {
				this.#connection('ended', `This scene cannot start: ${answer.text}`);
				return;
			}
			this.#connection('lost', away);
			await sleep(wait);
		}
	}

	/** Does something in the world. @param {Record<string, unknown>} action @returns {Promise<Answer>} */
	async act(action) {
		const turn = this.#turn;
		const answer = await send('POST', `${api}/worlds/${this.#world}/actions`, action);
		if (answer.status === 200) {
			return { ok: true, seq: Number(answer.body.seq ?? 0) };
		}
		if (turn === this.#turn && (answer.status === 0 || answer.status === 404)) {
			this.#lose();
		}
		return { ok: false, status: answer.status, text: answer.status === 0 ? 'the lab did not answer' : answer.text };
	}

	/** The page was frozen by the browser and is back. */
	wake() {
		keep(storedLeft, '');
		if (this.#how === 'live' || this.#how === 'polling') {
			this.#lose();
		}
	}

	/** @param {string} world */
	#take(world) {
		this.#world = world;
		this.#seq = 0;
		keep(stored, world);
		this.#tell.world(world);
	}

	/**
	 * Whether this tab may use the world: a duplicated tab has the same session storage, and finds the lock taken. No
	 * timeout decides this, because a busy browser may take any time to answer, or to let go for the tab's earlier page.
	 * @param {string} world @param {boolean} sameTab the world was this tab's, so only its earlier page can have the lock
	 * @returns {Promise<boolean>}
	 */
	async #own(world, sameTab) {
		this.#letGoOfLock();
		if (!navigator.locks) {
			return true;
		}
		return new Promise((resolve) => {
			const held = new Promise((letGo) => {
				this.#letGoOfLock = () => letGo(undefined);
			});
			navigator.locks.request(`holdfast-lab ${world}`, sameTab ? { steal: true } : { ifAvailable: true }, (lock) => {
				resolve(lock !== null);
				return lock && held;
			}).catch(() => resolve(sameTab));
		});
	}

	/** @param {Connection} how @param {string} text */
	#connection(how, text) {
		this.#how = how;
		this.#tell.connection(how, text);
	}

	#close() {
		this.#stream?.close();
		this.#stream = null;
	}

	/** Opens the stream. @param {number} turn */
	#open(turn) {
		this.#close();
		const stream = new EventSource(`${api}/worlds/${this.#world}/events?after=${this.#seq}`);
		this.#stream = stream;
		this.#silence = 0;
		/** @param {string} name @param {(data: Record<string, any>) => void} take */
		const on = (name, take) => stream.addEventListener(name, (message) => {
			if (turn !== this.#turn || stream !== this.#stream) {
				return;
			}
			this.#silence = 0;
			if (this.#how !== 'live') {
				this.#connection('live', '');
			}
			take(parsed(/** @type {MessageEvent} */ (message).data));
		});
		on('open', () => {});
		on('message', (data) => this.#event(/** @type {LabEvent} */ (data)));
		on('clock', (data) => this.#tell.clock(Number(data.atMs)));
		on('poll', () => {
			this.#close();
			this.#connection('polling', '');
			void this.#poll(turn);
		});
		on('end', (data) => this.#ended(String(data.reason ?? '')));
		stream.onerror = () => {
			if (turn === this.#turn && stream === this.#stream) {
				this.#lose();
			}
		};
	}

	/** Asks again and again, until the lab lets this world stream. @param {number} turn */
	async #poll(turn) {
		let may = 0;
		while (turn === this.#turn) {
			const answer = await this.#ask();
			if (turn !== this.#turn) {
				return;
			}
			if (answer.status !== 200) {
				this.#lose();
				return;
			}
			may = answer.body.streams === true ? may + 1 : 0;
			// Two pages that were both told "yes" must not push each other out for ever: only a lasting yes counts.
			if (may >= 5 && !document.hidden) {
				this.#open(turn);
				return;
			}
			await sleep(pollMs);
		}
	}

	async #ask() {
		const answer = await send('GET', `${api}/worlds/${this.#world}/events?after=${this.#seq}`);
		if (answer.status === 200) {
			for (const event of Array.isArray(answer.body.events) ? answer.body.events : []) {
				this.#event(event);
			}
			this.#tell.clock(Number(answer.body.nowMs));
		}
		return answer;
	}

	/** @param {LabEvent} event */
	#event(event) {
		if (typeof event?.kind === 'string' && typeof event.seq === 'number' && event.seq > this.#seq) {
			this.#seq = event.seq;
			this.#tell.event(event);
		}
	}

	/** @param {string} reason */
	#ended(reason) {
		this.#turn++;
		this.#close();
		keep(stored, '');
		this.#connection('ended', `This scene has ended${reason ? `: ${reason}` : ''}. Its processes have been stopped.`);
	}

	#lose() {
		void this.#find(++this.#turn, true);
	}

	/**
	 * Looks for the world until the lab answers. If it does not know it any more, it was started anew meanwhile, or ended
	 * the world while nobody listened.
	 * @param {number} turn @param {boolean} tell whether the visitor saw the world before
	 */
	async #find(turn, tell) {
		this.#close();
		for (let wait = retryMs.first; turn === this.#turn; wait = Math.min(retryMs.most, wait * 1.6)) {
			const answer = await this.#ask();
			if (turn !== this.#turn) {
				return;
			}
			if (answer.status === 200) {
				this.#open(turn);
				return;
			}
			if (answer.status === 404 && /has ended: /.test(answer.text) && tell) {
				this.#ended(answer.text.replace(/^.*?has ended: /, '').replace(/; reload.*$/, ''));
				return;
			}
			if (answer.status === 404) {
				await this.begin();
				return;
			}
			this.#connection('lost', away);
			await sleep(wait);
		}
	}

	#watchSilence() {
		if (this.#how === 'live' && ++this.#silence > silentTicks) {
			this.#connection('lost', away);
			this.#lose();
		}
	}
}

function wasReloaded() {
	const [entry] = performance.getEntriesByType('navigation');
	return /** @type {PerformanceNavigationTiming|undefined} */ (entry)?.type === 'reload';
}

/**
 * One call of the lab's API.
 * @param {'GET'|'POST'} method @param {string} url @param {unknown} [body]
 * @returns {Promise<{status: number, text: string, body: Record<string, any>}>} status 0: no answer
 */
async function send(method, url, body) {
	try {
		const answer = await fetch(url, {
			method,
			headers: { Accept: 'application/json', ...(body === undefined ? {} : { 'Content-Type': 'application/json' }) },
			body: body === undefined ? null : JSON.stringify(body),
			cache: 'no-store',
			signal: AbortSignal.timeout(answerMs[method]),
		});
		const told = parsed(await answer.text());
		return { status: answer.status, body: told, text: typeof told.error === 'string' ? told.error : `status ${answer.status}` };
	} catch {
		return { status: 0, body: {}, text: 'no answer' };
	}
}

/** @param {unknown} text @returns {Record<string, any>} what is not a JSON object is an empty one */
function parsed(text) {
	try {
		const value = JSON.parse(String(text));
		return value !== null && typeof value === 'object' ? value : {};
	} catch {
		return {};
	}
}

/** @param {number} ms @returns {Promise<void>} */
function sleep(ms) {
	return new Promise((resolve) => setTimeout(resolve, ms));
}
