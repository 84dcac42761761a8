// Divides a rectangle into tiles that are as square as they can be (Bruls, Huizing and van Wijk, "Squarified Treemaps").

/** @typedef {{x: number, y: number, width: number, height: number}} Box */

/** @param {number[]} weights positive, the largest first @param {Box} box @returns {Box[]} */
export function squarify(weights, box) {
  const sum = (/** @type {number[]} */ values) => values.reduce((total, value) => total + value, 0);
  const scale = (box.width * box.height) / sum(weights);
  const areas = weights.map((weight) => weight * scale);
  const tiles = [];
  let { x, y, width, height } = box;
  while (areas.length) {
    const side = Math.min(width, height);
    const worstRatio = (/** @type {number} */ count) => {
      const depthSquared = (sum(areas.slice(0, count)) / side) ** 2;
      return Math.max(areas[0] / depthSquared, depthSquared / areas[count - 1]);
    };
    let count = 1;
    while (count < areas.length && worstRatio(count + 1) <= worstRatio(count)) count++;
    const strip = areas.splice(0, count);
    const [depth, isColumn] = [sum(strip) / side, width >= height];
    let offset = 0;
    for (const area of strip) {
      const length = area / depth;
      tiles.push(
        isColumn
          ? { x, y: y + offset, width: depth, height: length }
          : { x: x + offset, y, width: length, height: depth },
      );
      offset += length;
    }
    if (isColumn) [x, width] = [x + depth, width - depth];
    else [y, height] = [y + depth, height - depth];
  }
  return tiles;
}
