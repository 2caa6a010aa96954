// Keeps the page current. It polls, because a stream per tab would use up the six connections that
// a browser allows.
"use strict";

const MAX_LOG_LINES = 2000;
const FETCH_TIMEOUT_MS = 20000;
// The log is followed while it is scrolled to within this distance of its end.
const FOLLOW_MARGIN_PIXELS = 40;

const main = document.querySelector("main");
const log = document.getElementById("log");
const offline = document.getElementById("offline");
let updatedAt = new Date();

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
    if (!next.hasAttribute(name)) old.removeAttribute(name);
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
  if (document.hidden) return true;
  if (!log) return false;

  return log.scrollHeight - log.scrollTop - log.clientHeight > FOLLOW_MARGIN_PIXELS;
}

async function update() {
  const url = log ? log.dataset.next : location.href;
  const response = await fetch(url, { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) });

  // The session or the subject of the page is gone, and the server says which.
  if ([401, 403, 404].includes(response.status)) return location.reload();
  if (!response.ok) throw new Error(response.statusText);

  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  // The page of an error gives way to the real one, which may have a log or no updates.
  if (page.title !== document.title) return location.reload();

  if (!log) morph(main, page.querySelector("main"));
  else if (!isPaused()) appendLines(page);
  if (log) morph(main.querySelector(".current"), page.querySelector(".current"));

  updatedAt = new Date();
  offline.textContent = "";
}

async function follow() {
  if (log) new ResizeObserver(() => (log.scrollTop = log.scrollHeight)).observe(log);

  while (main.dataset.refresh) {
    await new Promise((resume) => setTimeout(resume, main.dataset.refresh * 1000));
    if (isPaused()) continue;

    await update().catch(() => {
      const time = updatedAt.toLocaleTimeString();
      offline.textContent = `No connection to the cluster. This page is from ${time}.`;
    });
  }
}

follow();
