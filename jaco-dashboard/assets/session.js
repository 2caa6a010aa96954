// Tells the server the time zone, and leads the link of a notification into the open session.
"use strict";

const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
document.cookie = `jaco_zone=${zone}; Path=/; SameSite=Lax; Max-Age=31536000`;

// The session's cookie is limited to its path, which a link does not have. Unlike cookies, local
// storage is not shared with the applications on other ports.
function resumeSession() {
  const [, path, page = ""] = location.pathname.split("/");
  const known = localStorage.getItem("session");

  if (!document.querySelector(".entrance")) localStorage.setItem("session", path);
  else if (known === path) localStorage.removeItem("session");
  else if (known) location.replace(`/${known}/${page}${page && location.search}`);
}

try {
  resumeSession();
} catch {
  // Without local storage, the user signs in again.
}

addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.closest("input, select, textarea")) return;
  event.preventDefault();
  document.getElementById("find")?.focus();
});

addEventListener("pointerover", ({ target }) => {
  if (target.dateTime) target.title = new Date(target.dateTime).toLocaleString();
});
