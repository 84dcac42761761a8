// A line chart over time, which the pointer or the arrow keys read out.

import { fill, h, styled, svg } from "./dom.js";
import { clock, rounded } from "./format.js";

/** @typedef {{name: string, values: (number | undefined)[]}} Series */

/** The shortest time that a chart spans, in seconds. */
const SHORTEST_SPAN = 60;
/** A longer time between two samples is drawn as a gap. */
const LONGEST_STEP = 30;

/** The next of 1, 2, 4, 6, 8, 10, 20 … @param {number} value */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 4, 6, 8].find((factor) => factor * power >= value) ?? 10) * power;
}

export class Chart {
  /** @type {number[]} */
  #times = [];
  /** @type {Series[]} */
  #series = [];
  /** The time that is pointed at. @type {number | undefined} */
  #pointed;
  #figure = h("p", { class: "figure" });
  #plot = h("div", { class: "plot", tabindex: 0, role: "img" });
  #axis = h("p", { class: "axis" });

  /** @param {string} title @param {string} unit @param {string} absence what to say while there are no values */
  constructor(title, unit, absence) {
    this.title = title;
    this.unit = unit;
    this.absence = absence;
    this.element = h("section", { class: "card chart" }, h("h2", {}, title), this.#figure, this.#plot, this.#axis);
    /** @param {number | undefined} time */
    const point = (time) => {
      this.#pointed = time;
      this.#draw();
    };
    this.#plot.addEventListener("pointermove", (event) => {
      const { left, width } = this.#plot.getBoundingClientRect();
      const share = ((event.clientX - left) / width) * 100;
      point(this.#times.find((time) => this.#x(time) >= share));
    });
    for (const type of ["pointerleave", "blur"]) this.#plot.addEventListener(type, () => point(undefined));
    this.#plot.addEventListener("keydown", (event) => {
      const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (step) point(this.#times[Math.max(0, this.#index + step)]);
    });
  }

  /** @param {number[]} times @param {Series[]} series */
  show(times, series) {
    [this.#times, this.#series] = [times, series];
    this.#draw();
  }

  get #index() {
    const index = this.#times.indexOf(this.#pointed ?? -1);
    return index < 0 ? this.#times.length - 1 : index;
  }

  get #span() {
    return Math.max(SHORTEST_SPAN, (this.#times.at(-1) ?? 0) - (this.#times[0] ?? 0));
  }

  /** In percent. @param {number} time */
  #x(time) {
    return 100 - (((this.#times.at(-1) ?? 0) - time) / this.#span) * 100;
  }

  #draw() {
    const [times, series, index] = [this.#times, this.#series, this.#index];
    const known = (/** @type {(number | undefined)[]} */ values) => values.filter((value) => value !== undefined);
    const all = known(series.flatMap((one) => one.values));
    const top = ceiling(Math.max(1, ...all));
    const current = known(series.map((one) => one.values[index]));
    const figure = current.length ? rounded(Math.max(...current)) : "–";
    fill(this.#figure, h("strong", {}, figure), ` ${this.unit}${series.length > 1 ? ", slowest member" : ""}`);
    this.#plot.ariaLabel = `${this.title}: ${figure} ${this.unit}`;
    const last = times.at(-1) ?? 0;
    fill(this.#axis, h("span", {}, clock(last - this.#span)), h("span", {}, clock(last)));
    if (!all.length) return fill(this.#plot, h("p", {}, times.length < 3 ? "Measuring…" : this.absence));

    const picture = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" });
    for (const [place, { values }] of series.entries()) {
      /** @type {number[][][]} */
      const runs = [];
      for (const [step, value] of values.entries()) {
        if (value === undefined) continue;
        if (values[step - 1] === undefined || times[step] - times[step - 1] > LONGEST_STEP) runs.push([]);
        runs.at(-1)?.push([this.#x(times[step]), 100 - (value / top) * 100]);
      }
      for (const run of runs) {
        const line = `M${run.join("L")}h0`;
        if (series.length === 1)
          picture.append(svg("path", { class: "area series-0", d: `${line}V100H${run[0][0]}z` }));
        picture.append(svg("path", { class: `stroke series-${place % 7}`, d: line }));
      }
    }
    const readings = series.map(({ name, values }, place) =>
      h(
        "span",
        {},
        h("i", { class: `dot series-${place % 7}` }),
        name,
        h("b", {}, values[index] === undefined ? "–" : rounded(values[index])),
      ),
    );
    const x = this.#x(times[index]);
    const tip = h("div", { class: x > 50 ? "tip left" : "tip" }, clock(times[index]), ...readings);
    const rule = this.#pointed !== undefined && styled(h("div", { class: "rule" }, tip), { left: `${x}%` });
    fill(this.#plot, picture, h("span", { class: "top" }, rounded(top)), rule);
  }
}
