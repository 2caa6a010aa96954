// Keeps the page current. It polls, because a stream per tab would use up the six connections that
// a browser allows.

const MAX_LOG_LINES = 2000;
const FETCH_TIMEOUT_MS = 20000;
// The interval at which a hidden or unchanging page updates its title and its icon.
const PULSE_MS = 10000;
// The log is followed while it is scrolled to within this distance of its end.
const FOLLOW_MARGIN_PIXELS = 40;

const main = document.querySelector("main");
const log = document.getElementById("log");
const offline = document.getElementById("offline");
let updatedAt = new Date();
// The last response, to which the next one refers. See `delta.rs`.
let received = { version: 0, pieces: [] };

// Changes only what differs, so that focus, selection and input survive.
function morph(old, next) {
  if (old.isEqualNode(next)) return;

  // The user may be filling it in.
  if (old.nodeName === "FORM" && next.nodeName === "FORM") return;

  if (old.nodeName !== next.nodeName || old.nodeType !== Node.ELEMENT_NODE) {
    old.replaceWith(next);
    return;
  }

  for (const { name } of [...old.attributes]) {
    // Only the user opens and closes details.
    if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) old.setAttribute(name, value);

  // These are copies, because the live lists change while nodes move.
  const before = [...old.childNodes];
  const after = [...next.childNodes];
  for (const [index, child] of after.entries()) {
    if (before[index]) morph(before[index], child);
    else old.append(child);
  }
  for (const child of before.slice(after.length)) child.remove();
}

function appendLines(page) {
  const next = page.getElementById("log");
  const lines = [...next.children];
  const fresh = lines.filter((line) => !document.getElementById(line.id));

  // The note about omitted lines has no id, and applies only if the two parts don't overlap.
  log.append(...fresh.filter((line) => line.id || fresh.length === lines.length));
  while (log.children.length > MAX_LOG_LINES) log.firstChild.remove();
  log.dataset.next = next.dataset.next;
  log.scrollTop = log.scrollHeight;

  const notices = page.getElementById("notices");
  if (notices.children.length) morph(document.getElementById("notices"), notices);
}

function isPaused() {
  if (document.hidden || !main.dataset.refresh) return true;
  if (!log) return false;

  return log.scrollHeight - log.scrollTop - log.clientHeight > FOLLOW_MARGIN_PIXELS;
}

async function fetchPage(url) {
  const response = await fetch(url, {
    headers: { "jaco-version": received.version },
    signal: AbortSignal.timeout(FETCH_TIMEOUT_MS),
  });

  // The session or the subject of the page is gone, and the server says which. Unlike a reload,
  // this never sends a form again.
  if ([401, 403, 404].includes(response.status)) {
    location.replace(location.pathname + location.search);
  }
  if (!response.ok) throw new Error(response.statusText);

  const { version, edits } = await response.json();
  const expand = (edit) => (Array.isArray(edit) ? received.pieces.slice(...edit) : edit);
  received = { version, pieces: edits.flatMap(expand) };
  return new DOMParser().parseFromString(received.pieces.join(">"), "text/html");
}

function showContent(page) {
  if (log) return isPaused() || appendLines(page);
  // The page of an error gives way to the real one.
  if (page.getElementById("log")) return location.reload();

  const squares = locateSquares();
  morph(main, page.querySelector("main"));
  animateSquares(squares);
  highlightGroup();
  drawCursors();
}

async function update() {
  const isPulse = isPaused();
  const page = await fetchPage(isPulse ? "./pulse" : (log?.dataset.next ?? location.href));
  if (!isPulse) showContent(page);

  for (const part of ["link[rel=icon]", "#trouble", ".current"]) {
    morph(document.querySelector(part), page.querySelector(part));
  }
  const count = document.getElementById("trouble").textContent;
  document.title = `${count && `(${count}) `}${main.dataset.title} · JACO`;
  updatedAt = new Date();
  offline.textContent = "";
}

function showOffline() {
  const time = updatedAt.toLocaleTimeString("en-GB");
  offline.textContent = `No connection to the cluster. This page is from ${time}.`;
  document.title = `(offline) ${main.dataset.title} · JACO`;
}

async function follow() {
  const moment = log?.querySelector(".moment");
  if (moment) log.scrollTop = moment.offsetTop - log.clientHeight / 2;
  else if (log) new ResizeObserver(() => (log.scrollTop = log.scrollHeight)).observe(log);

  for (;;) {
    const delay = main.dataset.refresh * 1000 || PULSE_MS;
    await new Promise((resume) => setTimeout(resume, delay));
    if (!isPaused() || new Date() - updatedAt >= PULSE_MS) await update().catch(showOffline);
  }
}

// The page for signing in has nothing to follow.
if (offline) follow();
