// Refreshes the web console in place, polls the live tail, continues a record search, and focuses
// the search box when "/" is pressed. Everything except the live tail also works without this script.
"use strict";

const every = 5000;
const main = document.querySelector("main"), stale = document.getElementById("stale");
let updatedAt = Date.now();

function isEdited(field) {
  if (field.matches("select")) return field.selectedIndex !== Math.max(0, [...field.options].findIndex((o) => o.defaultSelected));
  return field.type === "checkbox" ? field.checked !== field.defaultChecked : field.value !== field.defaultValue;
}

function hasInput(node) {
  return node instanceof Element && [...node.querySelectorAll("input, select, textarea")].some(isEdited);
}

// discard removes a node that is gone, except for the forms in it that hold the user's input.
function discard(node) {
  if (!hasInput(node)) node.remove();
  else if (!node.matches("form")) [...node.childNodes].filter((child) => child.nodeName !== "SUMMARY").forEach(discard);
}

// childrenByKey identifies each child by its ID, name or link, and otherwise by its position among
// similar children.
function childrenByKey(parent) {
  const children = new Map(), counts = new Map();
  for (const node of parent.childNodes) {
    const named = node.nodeName === "TR" ? node.querySelector("[id]") ?? node.querySelector("a") : node;
    const identity = named?.getAttribute?.("id") ?? named?.getAttribute?.("name") ?? named?.getAttribute?.("action") ??
      (node.nodeName === "TR" ? named?.getAttribute("href") : node.nodeName === "OPTION" ? node.value : "");
    const kind = node.nodeName + " " + identity;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    children.set(kind + " " + counts.get(kind), node);
  }
  return children;
}

// update changes only what differs between the two nodes. Input, the focus, selected text, scroll
// positions and expanded details therefore survive, and the refresh never has to wait for the user.
function update(old, young) {
  // A form keeps its ID, so that the node recognizes a second submission.
  if (old === stale || old.name === "form_id" || old.isEqualNode(young)) return;
  if (!(old instanceof Element)) return void (old.data = young.data);

  const chosen = old.matches("select") && isEdited(old) ? old.selectedOptions[0] : null;
  for (const name of new Set([...old.getAttributeNames(), ...young.getAttributeNames()])) {
    if (name === "open" || old.getAttribute(name) === young.getAttribute(name)) continue;
    if (young.hasAttribute(name)) old.setAttribute(name, young.getAttribute(name));
    else old.removeAttribute(name);
  }

  const present = childrenByKey(old), wanted = childrenByKey(young);
  for (const [key, node] of present) if (!wanted.has(key) && node !== stale && node !== chosen) discard(node);
  let previous = null;
  for (const [key, model] of wanted) {
    const node = present.get(key) ?? model;
    if (node !== model) update(node, model);
    const next = () => previous ? previous.nextSibling : old.firstChild;
    // Moving a node would take the focus from it, so move the nodes before it instead.
    if (node.contains(document.activeElement)) while (next() !== node) old.append(next());
    else if (next() !== node) old.insertBefore(node, next());
    previous = node;
  }
  if (chosen) chosen.selected = true;
}

// showPause says why the page is not being updated.
function showPause(cause, advice = "") {
  stale.hidden = false;
  stale.querySelector("b").textContent = cause.replace(/\.?$/, ".");
  stale.querySelector("span").textContent =
    `The refresh is paused. The data below was last updated ${Math.round((Date.now() - updatedAt) / 1000)} s ago. ${advice}`;
}

// load fetches a page. After a failure that can pass, it shows the cause and returns null.
async function load(url, timeout) {
  let status, page;
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(timeout) });
    status = response.status;
    page = new DOMParser().parseFromString(await response.text(), "text/html");
  } catch {
    showPause("This node is not responding", "Open the web console of another node to see the current state.");
    return null;
  }
  if (status >= 500 || status === 429) {
    showPause(page.getElementById("error")?.textContent ?? `The request failed with status ${status}: ${page.body.textContent.trim().slice(0, 200)}`);
    return null;
  }
  if (page.querySelector("[data-login]") && hasInput(main)) {
    // A reload leads to the login, but would discard what the user has typed.
    showPause("Your session has ended", "Log in again in a new tab.");
    return null;
  }
  stale.hidden = true;
  updatedAt = Date.now();
  return { status, page };
}

// isRejected reports whether the node has refused a request for a lasting reason, such as a deleted
// topic or a revoked permission. It then replaces the page's content with the error.
function isRejected(loaded) {
  if (!loaded || loaded.status === 200) return false;
  const content = loaded.page.querySelector("main");
  if (loaded.page.querySelector("[data-login]")) location.reload();
  else if (content) update(main, content);
  else showPause(loaded.page.body.textContent.trim(), "Reload the page.");
  return true;
}

async function live() {
  const loaded = document.hidden ? null : await load(location.href, 2 * every);
  const content = isRejected(loaded) ? null : loaded?.page.querySelector("main");
  if (content) update(main, content);
  setTimeout(live, every);
}

const tail = document.getElementById("tail"), tailEvery = 1000, tailRowsMax = 500;
let paused = false;

// pollTail adds the records that have been appended since the last poll to the top of the table.
async function pollTail() {
  const loaded = paused || document.hidden ? null : await load(tail.dataset.next, 2 * every);
  if (isRejected(loaded)) return;
  const polled = loaded?.page.getElementById("tail");
  if (polled && !paused) {
    const body = tail.querySelector("tbody");
    // After a failed read, the node can send a record again.
    body.prepend(...[...polled.querySelectorAll("tbody tr")].filter((row) => !document.getElementById(row.querySelector("details")?.id ?? "")));
    while (body.rows.length > tailRowsMax) body.deleteRow(-1);
    document.getElementById("problems").replaceChildren(...polled.querySelector("#problems").children);
    tail.dataset.next = polled.dataset.next;
  }
  setTimeout(pollTail, tailEvery);
}

if (tail) {
  const button = document.getElementById("pause");
  button.hidden = false;
  button.addEventListener("click", () => { paused = !paused; button.textContent = paused ? "Resume" : "Pause"; });
  setTimeout(pollTail, tailEvery);
}

const search = document.getElementById("search"), searchRowsMax = 500;
let searchRun = null; // identifies the running search; null while the search is stopped

// setSearchRunning starts or stops the requests that continue the search.
function setSearchRunning(isRunning) {
  searchRun = isRunning ? {} : null;
  document.getElementById("stop").textContent = isRunning ? "Stop" : "Resume";
  if (isRunning) continueSearch(searchRun);
}

// continueSearch requests one step of the search after another, and adds their matches to the
// table. It drops a response that arrives after Stop, so Resume repeats that step.
async function continueSearch(run) {
  const body = document.querySelector(".records tbody"), problems = document.getElementById("problems");
  const link = search.querySelector("a.on"), button = document.getElementById("stop");
  link.hidden = true;
  button.hidden = false;
  while (search.dataset.next && body.rows.length < searchRowsMax) {
    const loaded = await load(search.dataset.next, 4 * every);
    if (run !== searchRun || isRejected(loaded)) return;
    if (loaded && !loaded.page.getElementById("problems") && loaded.status === 200) {
      // The visitor may no longer read the topic. The new section has the reason.
      return document.getElementById("records").replaceWith(loaded.page.getElementById("records"));
    }
    for (const problem of loaded?.page.querySelectorAll("#problems p") ?? []) {
      if (![...problems.children].some((shown) => shown.textContent === problem.textContent)) problems.append(problem);
    }
    const step = loaded?.page.getElementById("search");
    if (!step) {
      search.querySelector(".what").textContent = "The search has paused, because a request failed.";
      return setSearchRunning(false);
    }
    const unfilterable = document.getElementById("unfilterable"); // keeps the first reason
    if (unfilterable.hidden) unfilterable.replaceWith(loaded.page.getElementById("unfilterable"));
    body.append(...loaded.page.querySelectorAll(".records tbody tr"));
    search.querySelector(".what").textContent = step.querySelector(".what").textContent;
    search.querySelector("progress").value = step.querySelector("progress")?.value ?? 100;
    search.dataset.next = step.dataset.next;
  }
  // The search has ended, or the table is full and the link leads to the next matches.
  button.hidden = true;
  search.querySelector("progress").hidden = link.hidden = !search.dataset.next;
  link.href = search.dataset.next + "#records";
}

if (search?.dataset.next) {
  document.getElementById("stop").addEventListener("click", () => setSearchRunning(!searchRun));
  setSearchRunning(true);
}

const selectAll = document.getElementById("select-all");
if (selectAll) {
  const boxes = [...document.getElementsByName("record")].filter((box) => !box.disabled);
  selectAll.parentElement.hidden = false;
  selectAll.form.addEventListener("change", (e) => {
    if (e.target === selectAll) for (const box of boxes) box.checked = selectAll.checked;
    selectAll.checked = boxes.every((box) => box.checked);
  });
}

const submittedAt = new Map(), resubmitAfter = 10000;

// A node recognizes a repeated submission, but a load balancer can send it to another node.
document.addEventListener("submit", (e) => {
  if (!e.target.form_id) return;
  if (Date.now() - submittedAt.get(e.target) < resubmitAfter) e.preventDefault();
  else submittedAt.set(e.target, Date.now());
});

// Back can restore a page with its submitted form. That form starts over, because the node would answer
// its old ID with the old result, even if the change has been undone since.
addEventListener("pageshow", () => {
  for (const form of submittedAt.keys()) {
    HTMLFormElement.prototype.reset.call(form); // a field named "reset" hides the method
    form.form_id.value = crypto.getRandomValues(new Uint32Array(4)).join("-");
  }
  submittedAt.clear();
});

if ("live" in document.body.dataset) setTimeout(live, document.querySelector(".unknown") ? 500 : every);

document.addEventListener("keydown", (e) => {
  if (e.key !== "/" || e.ctrlKey || e.metaKey || e.altKey || e.target.matches("input, select, textarea")) return;
  const box = document.querySelector("input[type=search]");
  if (box) { e.preventDefault(); box.focus(); box.select(); }
});
