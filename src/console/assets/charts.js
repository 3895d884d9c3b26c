
// Shows the values of a chart at the pointer, or at a time chosen with the arrow keys. This file is served as the end of
// the main script, so its names are in a block. Its elements are outside the regions that a refresh patches.
{
  const element = (tag, className, ...children) => {
    const made = Object.assign(document.createElement(tag), { className });
    made.append(...children);
    return made;
  };
  const [cursor, box] = [element("div", "chart-cursor"), element("div", "chart-values")];
  box.setAttribute("role", "status");
  const rowsOf = (plot) => JSON.parse(plot.dataset.values);
  const plotOf = (event) => event.target.closest?.("svg[data-values]");
  let shownMs = null;

  const hide = () => {
    shownMs = null;
    cursor.remove();
    box.remove();
  };

  const show = (plot, [atMs, values]) => {
    shownMs = atMs;
    const [area, { from, to }] = [plot.getBoundingClientRect(), plot.dataset];
    const names = [...plot.closest("figure").querySelectorAll("[data-name]")];
    const line = (name, place) => element("span", name.className, `${name.dataset.name} `, element("strong", "", values[place]));
    const time = new Date(atMs).toLocaleTimeString([], { hourCycle: "h23", timeZoneName: "short" });
    box.replaceChildren(element("small", "", time), ...names.map(line));
    document.querySelector("main").after(cursor, box);
    const [x, top] = [scrollX + area.left + (area.width * (atMs - from)) / (to - from), `${scrollY + area.top}px`];
    Object.assign(cursor.style, { left: `${x}px`, top, height: `${area.height}px` });
    const fitsRight = x + box.offsetWidth + 10 < scrollX + area.right;
    Object.assign(box.style, { left: `${fitsRight ? x + 10 : Math.max(0, x - box.offsetWidth - 10)}px`, top });
  };

  const point = (event) => {
    const plot = plotOf(event);
    if (!plot) return hide();
    const [area, { from, to, step }] = [plot.getBoundingClientRect(), plot.dataset];
    const pointedMs = Number(from) + ((event.clientX - area.left) / area.width) * (to - from);
    const distance = ([atMs]) => Math.abs(atMs - pointedMs);
    const nearest = rowsOf(plot).sort((one, other) => distance(one) - distance(other))[0];
    return nearest && distance(nearest) <= step ? show(plot, nearest) : hide();
  };
  document.addEventListener("pointermove", point);
  document.addEventListener("pointerdown", point);
  window.addEventListener("resize", hide);
  document.addEventListener("focusout", (event) => plotOf(event) && hide());
  document.addEventListener("keydown", (event) => {
    const plot = plotOf(event);
    if (event.key === "Escape") hide();
    if (!plot || !["ArrowLeft", "ArrowRight"].includes(event.key)) return;
    event.preventDefault();
    const [rows, fromMs] = [rowsOf(plot), shownMs ?? Infinity];
    const next = event.key === "ArrowLeft" ? rows.findLast(([atMs]) => atMs < fromMs) : rows.find(([atMs]) => atMs > fromMs);
    if (next || shownMs === null) show(plot, next ?? rows.at(-1));
  });
}
