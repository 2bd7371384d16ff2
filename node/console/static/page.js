// Refreshes the web console section by section, and focuses the search box when "/" is pressed.
// The console also works without this script.
"use strict";

const every = 5000;
let heard = Date.now();

// busy reports whether the user is typing, selecting text or using a form in the section.
function busy(section) {
  const chosen = getSelection();
  return section.contains(document.activeElement) && document.activeElement.matches("input, select, textarea") ||
    !chosen.isCollapsed && section.contains(chosen.anchorNode) || section.querySelector("details[open] form");
}

// replace swaps in the new section, and keeps the open details, scroll position and focus.
function replace(old, young) {
  const open = new Set([...old.querySelectorAll("details[open]")].map(name));
  for (const d of young.querySelectorAll("details")) d.open = open.has(name(d));
  const at = old.contains(document.activeElement) ? [...old.querySelectorAll("a, button, summary")].indexOf(document.activeElement) : -1;
  const scrolled = [...old.querySelectorAll(".scroll")].map((s) => s.scrollLeft);
  old.replaceWith(young);
  young.querySelectorAll(".scroll").forEach((s, i) => { s.scrollLeft = scrolled[i] || 0; });
  if (at >= 0) young.querySelectorAll("a, button, summary")[at]?.focus({ preventScroll: true });
}

// name identifies a details element by its ID, or by its record's partition and offset.
const name = (d) => d.id || d.querySelector(".at")?.textContent;

async function renew() {
  let fails = true;
  try {
    const answer = await fetch(location.href, { signal: AbortSignal.timeout(every) });
    if (answer.ok) {
      const young = new DOMParser().parseFromString(await answer.text(), "text/html");
      for (const section of young.querySelectorAll("section[id]")) {
        const old = document.getElementById(section.id);
        if (old && !busy(old) && old.outerHTML !== section.outerHTML) replace(old, document.adoptNode(section));
      }
      fails = false;
    }
  } catch { /* reported by the banner below */ }
  const stale = document.getElementById("stale");
  stale.hidden = !fails;
  if (!fails) heard = Date.now();
  stale.querySelector("span").textContent = Math.round((Date.now() - heard) / 1000) + " s";
}

async function live() {
  if (!document.hidden) await renew();
  setTimeout(live, every);
}

if ("live" in document.body.dataset) setTimeout(live, document.querySelector(".unknown") ? 500 : every);

document.addEventListener("keydown", (e) => {
  if (e.key !== "/" || e.ctrlKey || e.metaKey || e.altKey || e.target.matches("input, select, textarea")) return;
  const search = document.querySelector("input[type=search]");
  if (search) { e.preventDefault(); search.focus(); search.select(); }
});
