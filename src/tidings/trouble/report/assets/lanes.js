// Draws events as columns between lanes: who did it, and the partition that it concerns.

const COLUMN = 24;
const WIDE_COLUMN = 50; // with room for offsets
const ROW = 26;
const HEAD = 22;
const NAMES = 150;
const COLORS = {
  produced: 1,
  appeared: 1,
  disappeared: 2,
  checked: 6,
  fetched: 0,
  committed: 2,
  acknowledged: 2,
  joined: 3,
  left: 3,
  refused: 5,
  deduplicated: 5,
  restarted: 3,
  resumed: 3,
  withdrawn: 6,
};

const byId = (id) => document.getElementById(id);

async function unpack(text) {
  const bytes = Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  const packed = await new Response(stream).json();
  return packed.events.map(([index, at, kind, who, place, mark, words]) => ({
    index,
    at,
    kind: packed.kinds[kind],
    who: packed.lanes[who],
    place: place < 0 ? null : packed.lanes[place],
    mark,
    words,
  }));
}

function element(name, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.append(...children);
  return made;
}

function label(text, attributes) {
  const made = element("text", attributes);
  made.textContent = text;
  return made;
}

const colorOf = (event) => (event.kind === "trouble" ? "bad" : `c${COLORS[event.kind] ?? 4}`);
const sentenceOf = (event) => `${event.at.toFixed(3)} s: ${event.who} ${event.words}`;

function rowsOf(events) {
  const clients = new Set(events.filter((e) => e.kind !== "trouble").map((e) => e.who));
  const places = new Set(events.filter((e) => e.place).map((e) => e.place));
  const order = (names) =>
    [...names].sort((a, b) => a.localeCompare(b, undefined, { numeric: true }));
  const names = [...order(clients), ...order(places)];
  if (events.some((e) => e.kind === "trouble")) names.unshift("trouble");
  return new Map(names.map((name, row) => [name, HEAD + row * ROW + ROW / 2]));
}

function drawEvent(event, left, column, rows, height, isProof) {
  const x = left + COLUMN / 2;
  const from = rows.get(event.who);
  const isTrouble = event.kind === "trouble";
  const to = isTrouble ? height : event.place ? rows.get(event.place) : from;
  const classes = ["event", colorOf(event)];
  if (isProof) classes.push("in-proof");
  if (isTrouble) classes.push("of-trouble");
  const drawn = element(
    "g",
    { class: classes.join(" "), tabindex: 0, role: "button", "aria-label": sentenceOf(event) },
    element("rect", { x: left, y: HEAD, width: column, height: height - HEAD }),
    element("line", { x1: x, x2: x, y1: from, y2: to }),
    element("circle", { cx: x, cy: from, r: 4 }),
  );
  if (event.place && !isTrouble) {
    // The arrow shows which way records go.
    const end = event.kind === "fetched" ? from : to;
    const way = end === Math.max(from, to) ? -7 : 7;
    drawn.append(element("path", { d: `M ${x - 5} ${end + way} h 10 l -5 ${-way} z` }));
  }
  if (column > COLUMN) {
    drawn.append(label(event.mark, { x: x + 7, y: (from + to) / 2 + 4, class: "moment" }));
  }
  const title = element("title", {});
  title.textContent = sentenceOf(event);
  drawn.append(title);
  const choose = () => {
    document.querySelector(".event.chosen")?.classList.remove("chosen");
    drawn.classList.add("chosen");
    byId("chosen").textContent = sentenceOf(event);
  };
  drawn.addEventListener("click", choose);
  drawn.addEventListener("keydown", (key) => {
    if (key.key === "Enter" || key.key === " ") {
      key.preventDefault();
      choose();
    }
  });
  return drawn;
}

function draw(container, events, proof, column = COLUMN) {
  const rows = rowsOf(events);
  const width = NAMES + events.length * column + 40;
  const height = HEAD + rows.size * ROW;
  const svg = element("svg", { width, height, viewBox: `0 0 ${width} ${height}` });
  for (const [name, y] of rows) {
    const shown = name.length > 22 ? `${name.slice(0, 21)}…` : name;
    const text = label(shown, { x: 8, y: y + 4, class: "lane-name" });
    const title = element("title", {});
    title.textContent = name;
    text.append(title);
    svg.append(text, element("line", { x1: NAMES, x2: width, y1: y, y2: y, class: "lifeline" }));
  }
  events.forEach((event, place) => {
    const left = NAMES + place * column;
    if (column > COLUMN || place % 4 === 0) {
      svg.append(label(`${event.at.toFixed(3)} s`, { x: left + 4, y: 13, class: "moment" }));
    }
    svg.append(drawEvent(event, left, column, rows, height, proof.has(event.index)));
  });
  container.replaceChildren(svg);
}

function drawOverview(events, proof) {
  const canvas = byId("overview");
  const scale = window.devicePixelRatio || 1;
  const width = canvas.clientWidth * scale;
  const height = 44 * scale;
  canvas.width = width;
  canvas.height = height;
  const pen = canvas.getContext("2d");
  const style = getComputedStyle(document.documentElement);
  const colors = new Map();
  const paint = (event, top, bottom, thick) => {
    const name = colorOf(event);
    if (!colors.has(name)) colors.set(name, style.getPropertyValue(`--${name}`));
    pen.fillStyle = colors.get(name);
    pen.fillRect(
      (event.row / events.length) * width,
      top * scale,
      thick * scale,
      (bottom - top) * scale,
    );
  };
  const thick = Math.max(0.5, Math.min(6, canvas.clientWidth / events.length - 1));
  for (const event of events) if (event.kind !== "trouble") paint(event, 16, 32, thick);
  for (const event of events) if (event.kind === "trouble") paint(event, 4, 40, 1.5);
  pen.fillStyle = style.getPropertyValue("--bad");
  for (const event of events) {
    if (proof.has(event.index)) {
      pen.fillRect((event.row / events.length) * width - 2 * scale, 0, 5 * scale, 6 * scale);
    }
  }
}

async function begin() {
  const events = await unpack(byId("packed-events").textContent);
  events.forEach((event, row) => {
    event.row = row;
  });
  const byIndex = new Map(events.map((event) => [event.index, event]));
  const indexes = (text) => (text ? text.split(" ").map(Number) : []);
  const everyProof = new Set();
  let first = null;
  for (const lanes of document.querySelectorAll(".story-lanes")) {
    const proof = new Set(indexes(lanes.dataset.proof));
    for (const index of proof) everyProof.add(index);
    if (proof.size && first === null) first = byIndex.get([...proof][proof.size >> 1]).row;
    draw(
      lanes,
      indexes(lanes.dataset.events).map((index) => byIndex.get(index)),
      proof,
      WIDE_COLUMN,
    );
    // On a narrow screen, show the end of the story, where it is decided.
    const showEnd = () => lanes.scrollTo(lanes.scrollWidth, 0);
    lanes.closest("details").addEventListener("toggle", showEnd);
    showEnd();
  }
  const position = byId("position");
  position.max = Math.max(0, events.length - 1);
  const show = () => {
    const columns = Math.max(8, Math.floor((byId("timeline").clientWidth - NAMES - 42) / COLUMN));
    const middle = Number(position.value);
    const start = Math.max(0, Math.min(events.length - columns, middle - (columns >> 1)));
    const shown = events.slice(start, start + columns);
    position.hidden = shown.length === events.length;
    draw(byId("timeline"), shown, everyProof);
    byId("span").textContent = shown.length
      ? `Events ${(start + 1).toLocaleString()} to ${(start + shown.length).toLocaleString()} of ${events.length.toLocaleString()}, ${shown[0].at.toFixed(3)} s to ${shown.at(-1).at.toFixed(3)} s`
      : "Nothing happened.";
  };
  const redraw = () => {
    drawOverview(events, everyProof);
    show();
  };
  // Without a broken promise, the last trouble is what matters most.
  position.value =
    first ??
    Math.max(
      0,
      events.findLastIndex((event) => event.kind === "trouble"),
    );
  position.addEventListener("input", show);
  byId("overview").addEventListener("click", (click) => {
    position.value = Math.floor((click.offsetX / click.target.clientWidth) * events.length);
    show();
  });
  window.addEventListener("resize", redraw);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw);
  redraw();
}

begin();
