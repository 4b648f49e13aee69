// Line charts that share a time axis and a cursor. The axis labels are outside the plots.
import { buttonGroup } from "./controls.js";
import { h, setChildren, setText, svg } from "./dom.js";
import { formatTime } from "./format.js";

const digitWidth = 7,
  marginRight = 4,
  marginTop = 8,
  marginBottom = 24,
  minTimeSpan = 60e3;

const timeSpans = [
  [10 * 60e3, "10 minutes"],
  [60 * 60e3, "1 hour"],
];
let maxTimeSpan = timeSpans[0][0];

// timeSpanButtons returns the switch for the time range of all charts. onChange must update the visible charts.
export const timeSpanButtons = (onChange) =>
  buttonGroup("Chart time range", timeSpans, maxTimeSpan, (value) => {
    maxTimeSpan = value;
    onChange();
  });

// inAndOut returns the series of a chart of rates, given the names of their values in a point.
export const inAndOut = (inName, outName) => [
  { name: "in", color: "blue", value: (point) => point[inName] },
  { name: "out", color: "green", value: (point) => point[outName] },
];

// gridStep returns the distance between grid lines: 1, 2 or 5 times a power of ten, or a power of two for bytes.
function gridStep(maxValue, isBytes) {
  const minStep = maxValue / 4;
  if (isBytes) return 2 ** Math.ceil(Math.log2(minStep));
  const power = 10 ** Math.floor(Math.log10(minStep));
  return [1, 2, 5, 10].map((n) => n * power).find((n) => n >= minStep * 0.999);
}

// runs splits points into the sequences for which isPart is true.
function runs(points, isPart) {
  const list = [[]];
  for (const point of points) {
    if (isPart(point)) list.at(-1).push(point);
    else list.push([]);
  }
  return list.filter((run) => run.length > 0);
}

// Chart draws one chart of a group.
class Chart {
  constructor(spec, height, onPointAt) {
    Object.assign(this, {
      spec,
      height,
      scope: h("span", { class: "scope" }),
      values: spec.series.map(() => h("b", {}, "–")),
      cursor: svg("g"),
    });
    this.plot = svg("svg", { class: "plot", height, role: "img", "aria-label": spec.title });
    this.element = h(
      "figure",
      {
        class: "card",
        onpointermove: (event) =>
          this.timeAt && onPointAt(this.timeAt(event.clientX - this.plot.getBoundingClientRect().left)),
      },
      h(
        "figcaption",
        {},
        h("div", {}, h("h2", {}, spec.title), this.scope),
        spec.series.map((series, i) =>
          h("span", { class: `legend ${series.color}` }, this.values[i], series.name && ` ${series.name}`),
        ),
        spec.actions,
      ),
      this.plot,
    );
  }

  draw(points, start, end) {
    const { spec } = this,
      right = this.plot.clientWidth - marginRight,
      bottom = this.height - marginBottom;
    if (right <= 0) return;
    const limit = spec.limit?.() || Infinity;
    let maxValue = spec.minRange ?? 4;
    for (const point of points)
      for (const series of spec.series) maxValue = Math.max(maxValue, series.value(point) ?? 0);
    if (limit < maxValue * 4) maxValue = Math.max(maxValue, limit);
    const step = gridStep(maxValue, spec.isBytes),
      axisMax = Math.ceil(maxValue / step) * step;
    const ticks = Array.from({ length: Math.round(axisMax / step) + 1 }, (_, i) => [
      i * step,
      i === 0 ? "0" : (spec.formatAxis ?? spec.format)(i * step),
    ]);
    const left = 8 + digitWidth * Math.max(3, ...ticks.map(([, label]) => label.length));
    this.x = (time) => left + ((time - start) / (end - start)) * (right - left);
    this.y = (value) => bottom - (value / axisMax) * (bottom - marginTop);
    this.timeAt = (x) => start + ((x - left) / (right - left)) * (end - start);

    const horizontalLine = (value, className) =>
      svg("line", {
        class: className,
        x1: left,
        x2: right,
        y1: Math.round(this.y(value)) + 0.5,
        y2: Math.round(this.y(value)) + 0.5,
      });
    const shapes = ticks.map(([value, label]) => [
      horizontalLine(value, value === 0 && "base"),
      svg("text", { x: left - 8, y: this.y(value) + 4, "text-anchor": "end" }, label),
    ]);
    if (limit <= axisMax) shapes.push(horizontalLine(limit, "limit"));
    setChildren(
      this.plot,
      shapes,
      this.#timeAxis(start, end, right, bottom),
      spec.series.map((series) => this.#series(series, points, bottom)),
      spec.isOutage &&
        runs(points, spec.isOutage).map((run) =>
          svg("path", { class: "outage", d: `M${this.x(run[0].time) - 1} ${bottom}H${this.x(run.at(-1).time) + 1}` }),
        ),
      this.cursor,
    );
  }

  #timeAxis(start, end, right, bottom) {
    const minSpacing = (end - start) / Math.max(2, Math.floor((right - this.x(start)) / 70));
    const step = [15, 30, 60, 120, 300, 600, 900, 1200].map((n) => n * 1e3).find((n) => n >= minSpacing) ?? 1800e3;
    const shapes = [];
    for (let time = Math.ceil(start / step) * step; time <= end; time += step) {
      const x = this.x(time);
      shapes.push(svg("line", { class: "base", x1: x, x2: x, y1: bottom, y2: bottom + 4 }));
      if (x < right - 10)
        shapes.push(
          svg("text", { x, y: bottom + 18, "text-anchor": "middle" }, formatTime(time, step < 60e3 ? "long" : "short")),
        );
    }
    return shapes;
  }

  #series(series, points, bottom) {
    return runs(points, (point) => Number.isFinite(series.value(point))).map((run) => {
      const line = `M${run.map((point) => `${this.x(point.time).toFixed(1)} ${this.y(series.value(point)).toFixed(1)}`).join("L")}`;
      return svg(
        "g",
        { class: series.color },
        svg("path", { class: "area", d: `${line}V${bottom}H${this.x(run[0].time)}z` }),
        svg("path", { class: "trace", d: line }),
      );
    });
  }

  // showValues shows the values at a point in the legend. If isCursor is true, it also marks the point's time.
  showValues(point, isCursor) {
    const { spec } = this,
      values = spec.series.map((series) => series.value(point));
    const texts = values.map((value) => (Number.isFinite(value) ? spec.format(value) : (spec.missingText ?? "–"))),
      limit = spec.limit?.();
    for (const [i, text] of texts.entries()) setText(this.values[i], text);
    setText(
      this.scope,
      isCursor ? formatTime(point.time) : limit ? `limit ${spec.format(limit)}` : (spec.scope?.() ?? ""),
    );
    this.plot.setAttribute(
      "aria-label",
      `${spec.title}: ${texts.map((text, i) => `${text} ${spec.series[i].name ?? ""}`).join(", ")}`,
    );
    if (!this.x) return;
    const x = this.x(point.time);
    setChildren(
      this.cursor,
      isCursor && svg("line", { class: "cursor", x1: x, x2: x, y1: marginTop, y2: this.height - marginBottom }),
      values.map(
        (value, i) =>
          Number.isFinite(value) && svg("circle", { class: spec.series[i].color, cx: x, cy: this.y(value), r: 4 }),
      ),
    );
  }
}

// Charts draws a group of charts. Each spec has a title, a format function for values, and series. A series has a name,
// a color (a CSS class) and a function that returns its value at a point. Optional fields of a spec: formatAxis
// (formats the axis labels), isBytes, minRange (the smallest range of the axis, by default 4), scope (returns a note
// for the title), limit (returns the value of a limit line), missingText (shown for a missing value), isOutage (reports
// whether to mark a point on the time axis) and actions (an element for the caption).
export class Charts {
  #cursorTime = null;
  #pointLists = [];

  constructor(specs, height = 170) {
    this.charts = specs.map((spec) => new Chart(spec, height, (time) => this.#setCursor(time)));
    this.element = h(
      "div",
      {
        class: "charts",
        tabindex: "0",
        role: "group",
        "aria-label":
          "Charts. Use the left and right arrow keys to select a time. Press Escape to show the latest values.",
        onkeydown: (event) => this.#onKeyDown(event),
        onpointerleave: () => this.#setCursor(null),
        onblur: () => this.#setCursor(null),
      },
      this.charts.map((chart) => chart.element),
    );
    new ResizeObserver(() => this.#draw()).observe(this.element);
  }

  // update draws one list of points in all charts, or one list for each chart. A point has a time in milliseconds, and
  // the oldest point comes first.
  update(...pointLists) {
    this.end = Math.max(...pointLists.map((points) => points.at(-1)?.time ?? 0)) || Date.now();
    this.#pointLists = this.charts.map((_, i) =>
      (pointLists[i] ?? pointLists[0]).filter(({ time }) => time >= this.end - maxTimeSpan),
    );
    this.start = Math.min(this.end - minTimeSpan, ...this.#pointLists.map((points) => points[0]?.time ?? Infinity));
    this.#draw();
  }

  #draw() {
    for (const [i, points] of this.#pointLists.entries()) this.charts[i].draw(points, this.start, this.end);
    this.#setCursor(this.#cursorTime);
  }

  #onKeyDown(event) {
    const points = this.#pointLists.find((list) => list.length > 0),
      time = this.#cursorTime ?? points?.at(-1).time;
    if (event.key === "Escape") return this.#setCursor(null);
    if (!points || (event.key !== "ArrowLeft" && event.key !== "ArrowRight")) return;
    event.preventDefault();
    const next =
      event.key === "ArrowLeft"
        ? points.findLast((point) => point.time < time)
        : points.find((point) => point.time > time);
    this.#setCursor(next?.time ?? time);
  }

  // setCursor shows the values nearest to time, or the latest values if time is null.
  #setCursor(time) {
    this.#cursorTime = time;
    const distance = (point) => Math.abs(point.time - (time ?? this.end));
    for (const [i, points] of this.#pointLists.entries()) {
      if (points.length > 0)
        this.charts[i].showValues(
          points.reduce((a, b) => (distance(b) < distance(a) ? b : a)),
          time !== null,
        );
    }
  }
}
