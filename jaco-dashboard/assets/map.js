// Moves the squares of the map to their new places, and highlights one deployment.

const MOVE_MS = 900;

let highlighted;

function highlightGroup() {
  for (const item of document.querySelectorAll("#map [data-group]")) {
    item.classList.toggle("dimmed", Boolean(highlighted) && item.dataset.group !== highlighted);
  }
}

for (const type of ["pointerover", "focusin"]) {
  addEventListener(type, ({ target }) => {
    const group = target.closest?.("[data-group]")?.dataset.group;
    if (group === highlighted) return;
    highlighted = group;
    highlightGroup();
  });
}

// Returns the squares and the floating address by their keys, with their places on the map.
function locateSquares() {
  const corner = document.getElementById("map")?.getBoundingClientRect();
  const squares = new Map();
  for (const element of document.querySelectorAll("#map [data-key]")) {
    const { x, y } = element.getBoundingClientRect();
    squares.set(element.dataset.key, { element, x: x - corner.x, y: y - corner.y });
  }
  return squares;
}

function animateSquares(before) {
  if (matchMedia("(prefers-reduced-motion)").matches) return;

  const after = locateSquares();
  const serviceOf = (key) => key.replace(/\.\d+$/, "");
  const hasLeft = (key) => after.get(key)?.element.matches(".lost") ?? true;
  const departed = [...before.keys()].filter(hasLeft);

  for (const [key, { element, x, y }] of after) {
    let origin = before.get(key);
    if (!origin) {
      // A replacement has a new name. It comes from the place of a replica that has left.
      const index = departed.findIndex((other) => serviceOf(other) === serviceOf(key));
      if (index >= 0) origin = before.get(departed.splice(index, 1)[0]);
    }
    if (origin?.x === x && origin?.y === y) continue;

    const start = origin ? `translate(${origin.x - x}px, ${origin.y - y}px)` : "scale(0)";
    element.animate({ transform: [start, "none"] }, { duration: MOVE_MS, easing: "ease-in-out" });
  }
}
