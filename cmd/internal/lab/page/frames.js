// @ts-check
/** Schedules redraws. Painting dominates the page's CPU use, so bars move smoothly only while the visitor is active. */

/** The time between frames, in ms. */
const intervals = { smooth: 80, stepped: 200, leased: 600, idle: 1000 };

/** How long the visitor counts as active after an action, in ms. */
const activeMs = 10_000;

/** The timer behind the clocks, the lease bars and the timeline. */
export class Frames {
	#page;
	#timer = 0;
	#activeUntil = 0;
	#drawnAt = 0;

	/**
	 * @param {object} page
	 * @param {() => boolean} page.leased whether a lease is counting down
	 * @param {() => boolean} page.still whether the visitor prefers reduced motion
	 * @param {(everything: boolean) => void} page.draw draws everything, or only the lease bars
	 */
	constructor(page) {
		this.#page = page;
	}

	/** Starts the timer, or speeds it up because something happened. */
	wake() {
		this.#activeUntil = performance.now() + activeMs;
		this.#schedule();
	}

	/**
	 * Draws the lease bars now, because one may have been refilled. Frames alone would meet each renewal a little sooner
	 * than the last, and a bar would seem to creep up.
	 */
	refill() {
		if (!document.hidden) {
			this.#page.draw(false);
		}
	}

	#interval() {
		if (!this.#page.leased()) {
			return intervals.idle;
		}
		if (this.#page.still()) {
			return intervals.leased;
		}
		return performance.now() < this.#activeUntil ? intervals.smooth : intervals.stepped;
	}

	#schedule() {
		clearTimeout(this.#timer);
		this.#timer = setTimeout(() => this.#frame(), this.#interval());
	}

	#frame() {
		const everything = performance.now() - this.#drawnAt > intervals.leased - intervals.smooth;
		if (everything) {
			this.#drawnAt = performance.now();
		}
		this.#schedule();
		if (!document.hidden) {
			this.#page.draw(everything);
		}
	}
}
