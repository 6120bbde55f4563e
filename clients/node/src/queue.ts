interface Node<T> {
  readonly item: T;
  previous: Node<T> | undefined;
  next: Node<T> | undefined;
}

/** A first-in, first-out queue of distinct items. Unlike a `Set`, it finds its first item in constant time. */
export class Queue<T> {
  readonly #nodes = new Map<T, Node<T>>();
  #head: Node<T> | undefined;
  #tail: Node<T> | undefined;

  get size(): number {
    return this.#nodes.size;
  }

  get first(): T | undefined {
    return this.#head?.item;
  }

  has(item: T): boolean {
    return this.#nodes.has(item);
  }

  /** Appends an item, unless it is in the queue already. */
  add(item: T): void {
    if (this.#nodes.has(item)) return;
    const node: Node<T> = { item, previous: this.#tail, next: undefined };
    if (this.#tail) this.#tail.next = node;
    else this.#head = node;
    this.#tail = node;
    this.#nodes.set(item, node);
  }

  /** Removes an item, and reports whether it was in the queue. */
  delete(item: T): boolean {
    const node = this.#nodes.get(item);
    if (!node) return false;
    if (node.previous) node.previous.next = node.next;
    else this.#head = node.next;
    if (node.next) node.next.previous = node.previous;
    else this.#tail = node.previous;
    return this.#nodes.delete(item);
  }

  toArray(): T[] {
    return [...this.#nodes.keys()];
  }

  /** Removes and returns the first item. */
  shift(): T | undefined {
    const item = this.first;
    if (item !== undefined) this.delete(item);
    return item;
  }
}
