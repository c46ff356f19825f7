// The render loop. A page is a function that returns its content, and it runs again after every change.

/** @type {() => void} */
let draw = () => {};
let scheduled = false;

/** @type {Map<string, any>} */
const states = new Map();
/** @type {Set<string>} */
const used = new Set();

export function redraw() {
  if (scheduled) return;
  scheduled = true;
  queueMicrotask(() => {
    scheduled = false;
    used.clear();
    draw();
    for (const [key, state] of states) {
      if (used.has(key)) continue;
      state.dispose?.();
      states.delete(key);
    }
  });
}

/** Starts the loop. It also runs every second, for relative times.
 * @param {() => void} render */
export function run(render) {
  draw = render;
  setInterval(() => document.hidden || redraw(), 1000);
  redraw();
}

/**
 * State that lasts while every render asks for it. Its `dispose` method, if any, is called afterwards.
 * @template {object} T
 * @param {string} key @param {() => T} create @returns {T}
 */
export function local(key, create) {
  used.add(key);
  if (!states.has(key)) states.set(key, create());
  return states.get(key);
}
