// Differences between two definitions.

/** One line for each value, such as `env.PORT: "80"`.
 * @param {unknown} value @param {string} path @returns {[string, string][]} */
function leaves(value, path) {
  if (typeof value !== "object" || value === null) return [[path, JSON.stringify(value)]];
  const child = (/** @type {string} */ name) =>
    Array.isArray(value) ? `${path}[${name}]` : path ? `${path}.${name}` : name;
  return Object.entries(value).flatMap(([name, member]) => leaves(member, child(name)));
}

/** The values that differ. `before` or `after` is absent for a value that was added or removed.
 * @param {unknown} old @param {unknown} current */
export function differences(old, current) {
  const [before, after] = [new Map(leaves(old, "")), new Map(leaves(current, ""))];
  const paths = [...new Set([...before.keys(), ...after.keys()])].filter((path) => before.get(path) !== after.get(path));
  return paths.map((path) => ({ path, before: before.get(path), after: after.get(path) }));
}
