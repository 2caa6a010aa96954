// Connects xterm.js to the WebSocket that `terminal.rs` describes.
{
  // The server limits the size of a message, and a paste can be large.
  const MAX_INPUT_BYTES = 32768;

  const form = document.getElementById("connect");
  const button = form.querySelector("button");
  const status = document.getElementById("connection");
  const screen = document.getElementById("terminal");
  const fit = new FitAddon.FitAddon();
  const terminal = new Terminal({
    fontSize: 14,
    fontFamily: getComputedStyle(screen).fontFamily,
    theme: { background: "#0b0f1a" },
    // The output of a container must not open pages.
    linkHandler: { activate() {} },
  });
  let socket;

  const isOpen = () => socket?.readyState === WebSocket.OPEN;
  const describeSize = () => `${terminal.cols}x${terminal.rows}`;

  terminal.loadAddon(fit);
  terminal.open(screen);
  new ResizeObserver(() => fit.fit()).observe(screen);

  // Without a shell, Tab leaves the terminal.
  terminal.attachCustomKeyEventHandler(isOpen);
  terminal.onResize(() => isOpen() && socket.send(describeSize()));
  terminal.onData((text) => {
    const bytes = new TextEncoder().encode(text);
    for (let start = 0; isOpen() && start < bytes.length; start += MAX_INPUT_BYTES) {
      socket.send(bytes.subarray(start, start + MAX_INPUT_BYTES));
    }
  });

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const url = new URL(form.dataset.socket, location.href.replace(/^http/, "ws"));
    url.searchParams.set("shell", form.elements.shell.value);
    url.searchParams.set("size", describeSize());

    let reason = "The connection was lost or refused.";
    button.disabled = true;
    socket = new WebSocket(url, form.dataset.key);
    socket.binaryType = "arraybuffer";
    socket.onopen = () => {
      status.textContent = "Connected. Ctrl-D ends the shell.";
      terminal.reset();
      terminal.focus();
    };
    socket.onmessage = ({ data }) => {
      if (typeof data === "string") reason = data;
      else terminal.write(new Uint8Array(data));
    };
    socket.onclose = () => {
      status.textContent = reason;
      button.disabled = false;
    };
  });
}
