// @ts-check
/** Ties the page together: the world's events become the state, the state is drawn, buttons become actions. */

import { Clock } from './clock.js';
import './elements/controls.js';
import './elements/gate.js';
import './elements/guide.js';
import './elements/lease.js';
import './elements/ledger.js';
import './elements/servers.js';
import './elements/service.js';
import './elements/ticket.js';
import './elements/timeline.js';
import './elements/worker.js';
import { put, say, still } from './elements/dom.js';
import { buttonOf } from './elements/guide.js';
import { api, Feed } from './feed.js';
import { Frames } from './frames.js';
import { format, parse } from './link.js';
import { listenToMenu, showMenu } from './menu.js';
import { can, dos, initial, isName, isRoutine, labelled, reduce } from './model.js';
import { showNotice } from './notice.js';
import { sceneOf, scenes } from './scenes/index.js';
import { ServiceClient } from './service.js';
import { listen, part, showDownload, showTheme, showTTL } from './tools.js';
import { Tour } from './tour.js';
import { Crier, imitation, sentence } from './words.js';

/** @typedef {import('./types.js').LabEvent} LabEvent */
/** @typedef {import('./types.js').Do} Do */
/** @typedef {import('./feed.js').Connection} Connection */
/** @typedef {import('./types.js').Act} Act */
/** @typedef {HTMLElement & {ctx: unknown, render: (state: import('./types.js').State) => void, frame: (now: number) => void}} Piece */

const hiddenMs = 250;

const sceneNames = scenes.map((one) => one.name);
let { link, problems } = parse(location.hash, sceneNames);
const scene = sceneOf(link.scene);
const clock = new Clock(() => performance.now());
let state = initial();
/** @type {Connection} */
let connection = 'starting';
/** Said once the next world is there. */
let news = '';
/** The world's earlier events are being heard. The guide has followed those already, before the reload. */
let replaying = false;

// The guide is drawn last, because it points at the other pieces' buttons.
const pieces = /** @type {Piece[]} */ ([...document.querySelectorAll('[data-hf]:not(hf-guide)'), document.querySelector('hf-guide')]);
const leaseBars = pieces.filter((piece) => piece.matches('hf-lease, hf-worker'));
const frames = new Frames({
	leased: () => state.live && state.service.holder !== null && state.engine !== 'file',
	still,
	draw: (everything) => (everything ? draw() : leaseBars.forEach((piece) => piece.render(state))),
});
const crier = new Crier((text) => say(part('said', HTMLParagraphElement), text));

const tour = new Tour(scene, {
	state: () => state,
	press: (target) => {
		const button = buttonOf(target);
		if (!button) {
			return 'the button is not there';
		}
		button.click();
		return '';
	},
	act: (target) => act(requestOf(target)),
	reset: (settings) => act({ do: 'reset', ...settings }),
	sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
	changed: () => {
		void tour.advance();
		announce();
		draw();
	},
});

const ctx = {
	now: () => clock.now(),
	act,
	/** @type {number|null} */
	selected: null,
	/** @param {number|null} seq */
	select(seq) {
		if (ctx.selected !== seq) {
			ctx.selected = seq;
			draw();
		}
	},
	tour,
	notice,
};

const feed = new Feed({
	event: (event) => take(labelled(state, event)),
	clock: (atMs) => clock.hear(atMs),
	connection: connected,
	world: entered,
	settings: () => (state.round === 0
		? linkSettings()
		: { setup: scene.settings.setup, ttlMs: state.ttlMs, compare: currentLink().compare, values: given(state.workers.A.value, state.workers.B.value) }),
});

const service = new ServiceClient({
	now: () => clock.now(),
	round: () => ({ round: state.round, lock: state.lock }),
	read: (event) => become(reduce(state, event), true),
});

/** The first round's settings, from the scene and the link. */
function linkSettings() {
	return { setup: scene.settings.setup, ttlMs: link.ttlMs, compare: link.compare, values: given(link.a, link.b) };
}

/** The request that a button sends. @param {import('./scenes/index.js').Target} target @returns {Act} */
function requestOf(target) {
	if (typeof target !== 'string') {
		return target;
	}
	const control = scene.steps.flatMap((step) => step.controls ?? []).find(({ id }) => id === target);
	return control?.request(state, state.ttlMs) ?? (target === 'compare' ? { do: 'compare', on: true } : { do: 'reset' });
}

/** @param {string} a @param {string} b */
function given(a, b) {
	return { ...(a ? { A: a } : {}), ...(b ? { B: b } : {}) };
}

/**
 * Does something in the world, if it can be done now; if not, the visitor is told why.
 * @param {Act} action @returns {Promise<string>} '' or why not
 */
async function act(action) {
	const why = impossible(action);
	const { turn } = tour.player;
	const { round } = state;
	if (why) {
		return refuse(why, turn);
	}
	if (lastReset && action.do !== 'reset') {
		await lastReset;
		if (state.round !== round) {
			return ''; // meant for the previous round
		}
	}
	const answer = action.do === 'reset' ? await reset(action) : await feed.act({ ...action });
	return answer.ok ? '' : refuse(answer.text, turn);
}

/** @type {Promise<unknown>} */
let resetting = Promise.resolve();
/** The reset to which no other one has been asked for since, until it is done. @type {ReturnType<Feed['act']>|null} */
let lastReset = null;
let lastResetRequest = '';

/**
 * One reset after the other: the lab refuses a second one meanwhile. Who presses the button again before it is done
 * means the same one.
 * @param {Act} action
 */
function reset(action) {
	if (lastReset && (Object.keys(action).length === 1 || JSON.stringify(action) === lastResetRequest)) {
		return lastReset;
	}
	lastResetRequest = JSON.stringify(action);
	const mine = resetting.then(async () => {
		// The service goes away with the round: no line to it is left to break.
		service.detach();
		const answer = await feed.act({ ...action });
		if (!answer.ok) {
			retry();
		}
		return answer;
	}).finally(() => {
		if (lastReset === mine) {
			lastReset = null;
		}
	});
	resetting = lastReset = mine;
	return mine;
}

/** @param {Act} action @returns {string} */
function impossible(action) {
	if (!state.live) {
		return state.why || 'the lab cannot be reached';
	}
	if (action.do === 'compare' && !state.fenced) {
		return 'this lock has no fencing tokens, so the gate cannot tell which holder is older';
	}
	if (action.do === 'kill-server' && !action.server) {
		return 'the cluster has no leader';
	}
	if (isName(action.worker) && dos.includes(/** @type {Do} */ (action.do))) {
		const may = can(state, action.worker, /** @type {Do} */ (action.do));
		return may === true ? '' : may;
	}
	return '';
}

/** @param {string} why @param {number} turn of the player, when it was asked for */
function refuse(why, turn) {
	notice(`Not now: ${why}.`);
	if (turn === tour.player.turn) {
		tour.player.stop(`Playback stopped: ${why}.`);
	}
	return why;
}

/** Tells the visitor something that will soon be of no interest. @param {string} text */
function notice(text) {
	showNotice(text);
	crier.tell(text);
}

/** @param {import('./types.js').State} next @param {boolean} [routine] only the lease bars show the change at once */
function become(next, routine = false) {
	if (next === state) {
		return;
	}
	const earlier = state;
	state = next;
	if (earlier.signals !== next.signals) {
		lead();
	}
	replaying &&= !next.live;
	if (!replaying) {
		tour.follow(earlier, next);
	}
	void tour.advance();
	announce();
	if (!routine) {
		frames.wake();
		draw();
	} else if (!replaying && !drawing) {
		frames.refill();
	}
}

/** What the page is about, and that something is imitated where it is. */
function lead() {
	say(part('scene-lead', HTMLParagraphElement), state.signals ? scene.lead : imitation);
}

let announced = '';

/** Reads out what the guide says, when it says something else. */
function announce() {
	const { progress, player, scene: { steps } } = tour;
	const { step, action } = tour.place();
	const now = `${progress.step} ${progress.finished || action?.label}`;
	if (now === announced || state.round === 0 || replaying || player.arranging || progress.free) {
		return;
	}
	const [before] = announced.split(' ');
	const number = before === String(progress.step) ? '' : `Step ${progress.step} of ${steps.length}: ${step.title}. `;
	announced = now;
	crier.tell(number + (progress.finished ? `Step ${progress.step} is done. ${progress.proved}` : player.playing ? '' : action?.text ?? ''));
}

/** @param {LabEvent} event */
function take(event) {
	// What a page finds when it comes is not news, nor that a round's workers start.
	const news = performance.now() - enteredAt > 1500
		&& !(event.kind === 'started' && isName(event.who) && state.workers[event.who].status !== 'dead');
	if (event.kind === 'round') {
		clock.restart(event.atMs);
		ctx.selected = null;
	} else {
		clock.hear(event.atMs);
	}
	if (news) {
		crier.tell(sentence(event));
	}
	become(reduce(state, event), isRoutine(event));
	if (event.kind === 'round') {
		retry();
	}
	if (event.kind === 'error') {
		showNotice(sentence(event));
	}
}

let enteredAt = 0;

/** The page has another world. @param {string} world */
function entered(world) {
	enteredAt = performance.now();
	replaying = true;
	const fresh = initial();
	// Until its first event, what is known of the old one is nothing but the settings of the new one.
	state = { ...fresh, ttlMs: state.ttlMs };
	ctx.selected = null;
	tour.enter(world);
	if (news) {
		notice(news);
		news = '';
	}
	draw();
}

/** Watches the service anew: it is another one with each round and each connection. */
function retry() {
	if (state.round !== 0 && state.engine === 'server' && (connection === 'live' || connection === 'polling')) {
		service.attach(feed.world, feed.streaming);
	}
}

/** @param {Connection} how @param {string} text */
function connected(how, text) {
	const before = connection;
	connection = how;
	put(document.body, 'data-connection', how);
	const live = how === 'live' || how === 'polling';
	showDownload(live ? `${api}/worlds/${feed.world}/log` : '');
	if (live) {
		retry();
	} else {
		service.detach();
		clock.stop();
	}
	const why = { starting: 'the scene is starting', lost: 'the lab does not answer', ended: 'the scene has ended', live: '', polling: '' }[how];
	become(reduce(state, { kind: 'live', atMs: 0, on: live, text: why }));
	showBanner(how, text);
	if (how === 'starting' && before === 'lost' && state.round !== 0) {
		news = 'The lab was restarted, so this scene begins again with the same settings.';
	} else if (live && before === 'lost' && state.round !== 0) {
		notice('Reconnected to the lab.');
	} else if (text) {
		crier.tell(text);
	}
}

/** @param {Connection} how @param {string} text */
function showBanner(how, text) {
	put(part('banner', HTMLDivElement), 'hidden', text === '');
	say(part('banner-text', HTMLParagraphElement), text);
	const button = part('banner-button', HTMLButtonElement);
	put(button, 'hidden', how !== 'ended');
	say(button, state.round === 0 ? 'Try again' : 'Start again');
}

let drawing = false;

/** Draws soon; several changes at once are drawn once. */
function draw() {
	if (drawing) {
		return;
	}
	drawing = true;
	const now = () => {
		drawing = false;
		for (const piece of pieces) {
			piece.render(state);
		}
		showTTL(state.ttlMs);
		remember();
	};
	if (document.hidden) {
		setTimeout(now, hiddenMs);
	} else {
		requestAnimationFrame(now);
	}
}

/**
 * The link as things are now. It has fencing on only in free play, because a story must begin without it.
 * @returns {import('./link.js').Link}
 */
function currentLink() {
	return state.round === 0 ? { ...link, step: 0 } : {
		scene: scene.name, ttlMs: state.ttlMs, compare: tour.progress.free && state.gate.compare,
		a: state.workers.A.value, b: state.workers.B.value, speed: tour.player.speed, theme: link.theme, step: 0,
	};
}

let remembered = '';

/** Whether the address names another scene, which is about to be loaded. */
function leaving() {
	return location.hash.includes('=') && parse(location.hash, sceneNames).link.scene !== scene.name;
}

/** Keeps the address up to date, so that a copy of it is a link. */
function remember() {
	const hash = format(currentLink());
	if (state.round !== 0 && hash !== remembered && !leaving()) {
		remembered = hash;
		history.replaceState(null, '', hash);
	}
}

/** The visitor put another link into this tab. */
function relinked() {
	if (location.hash === remembered) {
		return;
	}
	if (document.getElementById(location.hash.slice(1))) { // a skip link
		history.replaceState(null, '', remembered || format(link));
		return;
	}
	const told = parse(location.hash, sceneNames);
	link = told.link;
	complain(told.problems);
	if (sceneOf(link.scene) !== scene) {
		scrollTo(0, 0);
		location.reload();
		return;
	}
	showTheme(link.theme);
	tour.player.speed = link.speed;
	void tour.restart(linkSettings()).then(openLink);
}

/** Goes where the link leads: to its step, or with fencing on to free play. */
async function openLink() {
	if (link.step > 0) {
		await untilLive();
		await tour.goto(link.step);
	} else if (link.compare) {
		tour.setFree(true);
	}
}

/** @param {string[]} found */
function complain(found) {
	if (found.length > 0) {
		notice(found.join('; '));
	}
}

/** A click of the visitor's own on the stage ends "play it for me". @param {MouseEvent} event */
function takenOver(event) {
	const { target } = event;
	if (event.isTrusted && target instanceof Element && target.closest('[data-do], #compare, #reset, hf-controls button, hf-servers button')) {
		tour.player.stop('You took over. “Play it for me” continues from here.');
	}
}

/** Drops the second click of a double click, which would undo “kill” or hit the next step's button. @param {MouseEvent} event */
function dropDoubleClick(event) {
	if (event.detail > 1 && event.target instanceof Element && event.target.closest('button:not(#play-step, [data-do=write])')) {
		event.stopImmediatePropagation();
	}
}

async function start() {
	document.title = `${scene.title} – the Holdfast lab`;
	say(part('scene-title', HTMLHeadingElement), scene.title);
	lead();
	showTheme(link.theme);
	showMenu(scene, link.theme);
	listenToMenu();
	showTTL(link.ttlMs);
	tour.player.speed = link.speed;
	for (const piece of pieces) {
		piece.ctx = ctx;
	}
	listen({
		link: currentLink,
		theme: (theme) => {
			link = { ...link, theme };
			showTheme(theme);
			showMenu(scene, theme);
			draw();
		},
		ttl: (ttlMs) => act({ do: 'reset', ttlMs }),
		notice,
	});
	part('banner-button', HTMLButtonElement).addEventListener('click', () => void feed.begin());
	document.querySelector('hf-guide')?.addEventListener('speed', draw);
	document.addEventListener('click', dropDoubleClick, { capture: true });
	document.addEventListener('click', takenOver, { capture: true });
	addEventListener('hashchange', relinked);
	addEventListener('pageshow', (event) => event.persisted && feed.wake());
	complain(problems);
	draw();
	frames.wake();
	await feed.start(scene.name);
	await openLink();
}

/** @returns {Promise<void>} */
async function untilLive() {
	while (!state.live || state.round === 0) {
		await new Promise((resolve) => setTimeout(resolve, 50));
	}
}

void start();
