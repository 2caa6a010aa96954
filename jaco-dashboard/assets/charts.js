// Gives all graphs of a page one cursor, which the pointer or the arrow keys move.

const CURSOR_TIME = new Intl.DateTimeFormat("en-GB", {
  weekday: "short",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
});

// The time under the cursor in milliseconds, or null.
let cursorTime = null;

function readPlot(plot) {
  const { start, step } = plot.parentElement.dataset;
  const values = plot.dataset.values.split("|");
  const index = Math.floor((cursorTime - start) / step);
  return { start: Number(start), step: Number(step), values, index };
}

function drawCursors() {
  for (const plot of document.querySelectorAll(".plot")) {
    const { values, index } = readPlot(plot);
    const cursor = plot.querySelector(".cursor");
    if (!cursor.classList.toggle("shown", index in values)) continue;

    cursor.style.setProperty("--at", `${((index + 0.5) / values.length) * 100}%`);
    const value = values[index] || "no data";
    cursor.firstChild.textContent = `${value} · ${CURSOR_TIME.format(cursorTime)}`;
    if (!plot.href) continue;

    const logs = new URL(plot.href);
    logs.searchParams.set("at", cursorTime);
    plot.href = logs;
  }
}

function moveCursor(plot, index) {
  const { start, step, values } = readPlot(plot);
  cursorTime = start + step * Math.max(0, Math.min(index, values.length - 1));
  drawCursors();
}

function followPointer({ target, clientX }) {
  const plot = target.closest?.(".plot");
  if (plot) {
    const { left, width } = plot.getBoundingClientRect();
    moveCursor(plot, Math.floor(((clientX - left) / width) * readPlot(plot).values.length));
  } else if (cursorTime !== null) {
    cursorTime = null;
    drawCursors();
  }
}

addEventListener("pointermove", followPointer);
addEventListener("pointerdown", followPointer);
addEventListener("keydown", (event) => {
  const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (!direction || !event.target.matches(".plot")) return;

  event.preventDefault();
  const { index, values } = readPlot(event.target);
  moveCursor(event.target, index in values ? index + direction : Infinity);
});
