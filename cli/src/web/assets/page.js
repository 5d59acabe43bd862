// Fetches the page again once a second while it is visible, and changes only what differs, so that focus, selection and scroll
// positions stay.

const INTERVAL_MS = 1000;
/** Time without an answer after which the page is marked as old. */
const STALE_MS = 8000;
const TIMEOUT_MS = 25000;

let etag = "";
let answered = Date.now();
/** Start of the request that is open; 0: there is none. */
let asked = 0;
let failure = "";
let title = document.title;

/**
 * The identity of a node among its siblings. Nodes with the same key are matched in order.
 * @param {Node} node
 * @returns {string}
 */
function keyOf(node) {
  if (!(node instanceof Element)) return node.nodeName;
  return `${node.nodeName} ${node.getAttribute("id") ?? node.getAttribute("data-key") ?? node.getAttribute("href") ?? ""}`;
}

/**
 * Makes a node of this document equal to a node of the fetched one.
 * @param {Node} current
 * @param {Node} next
 * @returns {void}
 */
function update(current, next) {
  if (current.isEqualNode(next)) return;
  if (!(current instanceof Element && next instanceof Element)) {
    current.nodeValue = next.nodeValue;
    return;
  }

  for (const name of current.getAttributeNames()) {
    if (!next.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  }
  updateChildren(current, next);
}

/**
 * @param {Element} current
 * @param {Element} next
 * @returns {void}
 */
function updateChildren(current, next) {
  const unused = Map.groupBy(current.childNodes, keyOf);
  /** @type {Node[]} */
  const children = [];
  for (const child of [...next.childNodes]) {
    const known = unused.get(keyOf(child))?.shift();
    if (known) update(known, child);
    children.push(known ?? child);
  }

  for (const child of [...unused.values()].flat()) child.remove();
  for (const [index, child] of children.entries()) {
    const present = current.childNodes.item(index);
    if (present !== child) current.insertBefore(child, present);
  }
}

/**
 * Gives each cell the heading of its column, which a narrow screen shows beside it.
 * @param {Document} page
 * @returns {void}
 */
function labelCells(page) {
  for (const cell of page.querySelectorAll("td")) {
    const heading = cell.closest("table")?.tHead?.rows.item(0)?.cells.item(cell.cellIndex);
    if (heading) cell.setAttribute("data-heading", heading.textContent ?? "");
  }
}

/** @returns {Promise<void>} */
async function refresh() {
  const response = await fetch(location.href, { headers: { "If-None-Match": etag }, signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.status !== 200 && response.status !== 304) {
    failure = await response.text();
    return;
  }

  if (response.status === 200) {
    const next = new DOMParser().parseFromString(await response.text(), "text/html");
    if (document.hidden) return;
    const focused = document.activeElement;
    title = next.title;
    labelCells(next);
    update(document.body, next.body);
    // A row that has changed its place has lost the focus.
    if (focused instanceof HTMLElement || focused instanceof SVGElement) focused.focus({ preventScroll: true });
    etag = response.headers.get("ETag") ?? "";
  }
  answered = Date.now();
  failure = "";
}

/** @returns {void} */
function showAge() {
  const banner = document.getElementById("offline");
  if (!banner) return;
  const isLate = asked !== 0 && Date.now() - asked > STALE_MS;
  const seconds = Math.round((Date.now() - answered) / 1000);
  banner.hidden = !failure && !isLate;
  banner.textContent = banner.hidden ? "" : `This page is ${seconds} s old. ${failure || "ferrolb web does not answer."}`;
  document.title = banner.hidden ? title : `(stale) ${title}`;
}

/** @returns {Promise<void>} */
async function poll() {
  if (!document.hidden && asked === 0) {
    asked = Date.now();
    try {
      await refresh();
    } catch {
      failure = "ferrolb web does not answer; check that it is still running.";
    }
    asked = 0;
  }
  showAge();
}

labelCells(document);
setInterval(poll, INTERVAL_MS);
document.addEventListener("visibilitychange", poll);
document.addEventListener("keydown", (event) => {
  if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    const search = document.querySelector("input");
    search?.focus();
    search?.select();
  }
});
