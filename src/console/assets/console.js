// What pages do beyond links and forms: they refresh themselves, take updates from the broker, expand records, show
// local times, copy, and change theme.
// All markup that is inserted here was rendered, and so escaped, by the broker.

const REFRESH_MS = 5000;
const UPDATES = "application/x-ndjson";
const IS_LOCAL = new URLSearchParams(location.search).get("zone") === "local";
const policy = window.trustedTypes?.createPolicy("fragment", { createHTML: (html) => html });
const all = (selector, within = document) => [...within.querySelectorAll(selector)];
const padded = (number, width = 2) => String(number).padStart(width, "0");
// New rows of a live tail wait here while a row is expanded.
const heldRows = document.createDocumentFragment();

// The browser's offset from UTC at this time, such as +01:00.
function utcOffset(date) {
  const minutes = Math.abs(date.getTimezoneOffset());
  return `${date.getTimezoneOffset() > 0 ? "-" : "+"}${padded(Math.floor(minutes / 60))}:${padded(minutes % 60)}`;
}

// The broker renders record timestamps in UTC. Only the browser knows the rules of the local time zone.
function localize(within) {
  if (!IS_LOCAL) return;
  for (const label of all(".zone", within)) label.textContent = Intl.DateTimeFormat().resolvedOptions().timeZone;
  for (const time of all("time.clock", within)) {
    const date = new Date(time.dateTime);
    const [day, clock] = new Date(date - date.getTimezoneOffset() * 60000).toISOString().split("T");
    time.firstChild.textContent = day;
    time.childNodes[1].nodeValue = ` ${clock.slice(0, 8)}`;
    time.title = `UTC${utcOffset(date)}`;
  }
}

function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = policy ? policy.createHTML(html) : html;
  // These do nothing without this script.
  for (const button of all("[data-copy]", template.content)) button.hidden = !navigator.clipboard;
  localize(template.content);
  return template.content;
}

// Changes only what differs, so that focus, selection, scroll position and opened details stay.
function patch(old, fresh) {
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  const [olds, freshes] = [[...old.childNodes], [...fresh.childNodes]];
  freshes.forEach((child, place) => (olds[place] ? patch(olds[place], child) : old.append(child)));
  for (const gone of olds.slice(freshes.length)) gone.remove();
}

// A row that moves must not take the place of the one that the person is about to act on.
function isInUse(region) {
  const selection = getSelection();
  const isSelected = !selection.isCollapsed && region.contains(selection.anchorNode);
  return isSelected || region.querySelector("tbody :is(a, button, summary):is(:hover, :focus-visible)") !== null;
}

function keepFresh(button) {
  let isPaused = false;
  const say = (state, text) => {
    button.dataset.state = state;
    button.textContent = text;
  };
  const refresh = async () => {
    const response = await fetch(location.href, { headers: { accept: "text/html" } });
    if (response.redirected) return location.reload();
    const page = parse(await response.text());
    if (isPaused) return;
    if (!response.ok) throw new Error(response.statusText);
    for (const region of all("[data-live]").filter((one) => !isInUse(one))) {
      patch(region, page.getElementById(region.id) ?? region);
    }
    say("live", "Pause updates");
  };
  const tick = async () => {
    if (!isPaused && !document.hidden) await refresh().catch(() => say("stale", "Update failed"));
    setTimeout(tick, REFRESH_MS);
  };
  button.hidden = false;
  button.addEventListener("click", () => {
    isPaused = !isPaused;
    say(isPaused ? "paused" : "live", isPaused ? "Resume updates" : "Pause updates");
  });
  setTimeout(tick, REFRESH_MS);
}

function apply({ into, how, html }) {
  const target = document.getElementById(into);
  if (!target) return;
  const place = how === "prepend" && target.querySelector(".expanded") ? heldRows : target;
  place[how === "replace" ? "replaceChildren" : how](parse(html));
  trim(place, target.dataset.rowsMax);
}

function trim(rows, max) {
  while (rows.childElementCount > (Number(max) || Infinity)) rows.lastElementChild.remove();
}

// Shows the record's own page below its row, or removes it. A list thus holds only the records that are opened.
async function toggleRecord(row) {
  const [button, rows] = [row.querySelector(".expander"), row.parentElement];
  const expands = button.ariaExpanded !== "true";
  button.ariaExpanded = expands;
  if (!expands) {
    row.nextElementSibling.remove();
    if (rows.querySelector(".expanded")) return;
    rows.prepend(heldRows);
    return trim(rows, rows.dataset.rowsMax);
  }
  const details = rows.insertRow(row.sectionRowIndex + 1);
  const [cell, content] = [details.insertCell(), document.createElement("div")];
  details.className = "expanded";
  cell.colSpan = rows.parentElement.tHead.rows[0].cells.length;
  cell.append(content);
  content.textContent = "Loading…";
  const url = new URL(row.querySelector("a").href);
  url.searchParams.set("inline", "true");
  try {
    const response = await fetch(url, { headers: { accept: "text/html" } });
    if (response.status === 401 || response.redirected) return location.reload();
    const page = parse(await response.text());
    const parts = all(response.ok ? "#body, .heading" : "[role=alert]", page).reverse();
    if (parts.length === 0) throw new Error(response.statusText);
    for (const title of all(".way, h1", page)) title.remove();
    // The page's links are relative to its own URL.
    for (const link of all("a[href]", page)) link.href = new URL(link.getAttribute("href"), url);
    for (const named of all("[id]", page)) named.removeAttribute("id");
    content.replaceChildren(...parts);
  } catch {
    content.textContent = "Could not load the record. Collapse the row and try again.";
  }
}

// Drops empty fields from the URL. A local time gets its UTC offset, so that the URL means the same for everyone.
function tidyChoice({ formData }) {
  // A date in a condition stays as it is, because a date field has no time zone.
  const isCompared = (name) => !["", "regex"].includes(formData.get(name.replace("q", "match")));
  const operands = [...formData.keys()].filter((it) => /^q\d?$/.test(it) && isCompared(it) && formData.get(it).includes(":"));
  for (const name of formData.get("zone") === "local" ? ["from", "until", ...operands] : []) {
    const typed = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d)(:[\d.]+)?)?$/.exec(formData.get(name).trim());
    const time = typed && `${typed[1]} ${typed[2] ?? "00:00"}${typed[3] ?? ":00"}`;
    const date = time && new Date(time.replace(" ", "T"));
    if (date && !isNaN(date)) formData.set(name, time + utcOffset(date));
  }
  for (const [name] of [...formData].filter(([, value]) => value === "")) formData.delete(name);
}

// Reads updates until they end, or a button with data-stop is pressed. The state stands in data-updating of <main>.
async function follow(url, options = {}) {
  const [main, stop] = [document.querySelector("main"), new AbortController()];
  main.dataset.updating = "running";
  main.addEventListener("click", (event) => event.target.closest("[data-stop]") && stop.abort(), { signal: stop.signal });
  try {
    const response = await fetch(url, { ...options, headers: { accept: UPDATES }, signal: stop.signal });
    if (response.status === 401) return location.reload();
    if (response.headers.get("content-type") !== UPDATES) {
      // A refusal is a whole page.
      const text = await response.text();
      document.getElementById("body").before(parse(text).querySelector("[role=alert]") ?? text);
      throw new Error(response.statusText);
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = "", piece = await reader.read(); !piece.done; piece = await reader.read()) {
      const lines = (rest + piece.value).split("\n");
      rest = lines.pop();
      for (const line of lines) apply(JSON.parse(line));
    }
    main.dataset.updating = "ended";
  } catch {
    main.dataset.updating = stop.signal.aborted ? "stopped" : "broken";
  }
  stop.abort();
}

function switchTheme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  document.cookie = `ottla_theme=${root.dataset.theme}; Path=/; Max-Age=31536000; SameSite=Lax`;
}

document.addEventListener("click", async ({ target }) => {
  if (target.closest("[data-theme-switch]")) switchTheme();
  target.closest("[data-pick]")?.nextElementSibling.showPicker();
  for (const menu of all(".dropdown[open]")) if (!menu.firstElementChild.contains(target)) menu.open = false;
  const row = target.closest("tr.record");
  // Selecting text in a row does not expand it.
  if (row && (target.matches(".expander") || (!target.closest("a") && getSelection().isCollapsed))) toggleRecord(row);
  if (target.matches("[data-copy]")) {
    const copied = navigator.clipboard.writeText(target.previousElementSibling.textContent);
    target.textContent = await copied.then(() => "Copied", () => "Copy failed");
    setTimeout(() => (target.textContent = "Copy"), 1500);
  }
});

// Windows editors also save UTF-16, with a byte order mark.
async function readText(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  return new TextDecoder({ 255: "utf-16le", 254: "utf-16be" }[bytes[0]] ?? "utf-8").decode(bytes);
}

document.addEventListener("change", async ({ target }) => {
  if (target.matches("[data-read-into]") && target.files[0]) {
    document.getElementById(target.dataset.readInto).value = await readText(target.files[0]);
  }
  if (!target.matches(".time-field > input")) return;
  // A picker leaves out seconds that are zero.
  const time = target.value.replace("T", " ").replace(/ \d\d:\d\d$/, "$&:00");
  target.parentElement.querySelector("[type=text]").value = time;
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!form.matches("[data-updates]")) return;
  event.preventDefault();
  const body = new URLSearchParams(new FormData(form, event.submitter));
  for (const button of all("button:not([data-stop])", form)) button.disabled = true;
  follow(form.getAttribute("action"), { method: "POST", body });
});

document.addEventListener("keydown", (event) => {
  for (const menu of event.key === "Escape" ? all(".dropdown[open]") : []) {
    menu.open = false;
    menu.firstElementChild.focus();
  }
  const filter = document.querySelector("input[type=search]");
  if (event.key !== "/" || !filter || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  filter.focus();
});

localize(document);
document.querySelector("form.choice")?.addEventListener("formdata", tidyChoice);
for (const button of all("[data-theme-switch]")) button.hidden = false;
for (const button of all("[data-copy]")) button.hidden = !navigator.clipboard;
for (const button of all("[data-pause]")) keepFresh(button);
for (const region of all("[data-updates]:not(form)")) follow(region.dataset.updates);
// On a narrow screen the menu is one line that scrolls.
const current = document.querySelector(".menu [aria-current]");
if (current) current.parentElement.scrollLeft = current.offsetLeft - 80;
