// Kubernetes stores most objects as "k8s\0" and a protobuf envelope. The envelope and the metadata are the same for every
// kind; other fields are shown by number, since their names are only in each kind's schema.

/** @import { Bytes } from "./bytes.js" */
/** @import { Tree } from "./tree.js" */
import { toPlainText } from "./bytes.js";
import { DEEPEST, parseJSON } from "./documents.js";

/** @typedef {{number: number, value: bigint | Bytes}} Field */
/** @typedef {(value: bigint | Bytes) => Tree} Reader */
/** The name and reader of each field, and whether it is a list or a map. @typedef {Record<number, [string, Reader, ("list" | "map")?]>} Schema */

/** @param {bigint | Bytes | undefined} bytes @returns {Field[] | null} null if it is no protobuf message */
function fieldsOf(bytes) {
  if (typeof bytes !== "string") return null;
  let place = 0;
  const varint = () => {
    let value = 0n;
    for (let shift = 0n; shift < 70n && place < bytes.length; shift += 7n) {
      const byte = bytes.charCodeAt(place++);
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asIntN(64, value);
    }
    return null;
  };
  const fields = [];
  while (place < bytes.length) {
    const tag = varint();
    if (tag === null || tag < 8n || tag >= 1n << 32n) return null;
    const [number, type] = [Number(tag >> 3n), Number(tag & 7n)];
    const head = type === 0 || type === 2 ? varint() : type === 1 ? 8n : type === 5 ? 4n : null;
    if (head === null || (type !== 0 && (head < 0n || head > bytes.length - place))) return null;
    const start = place;
    if (type !== 0) place += Number(head);
    fields.push({ number, value: type === 0 ? head : bytes.slice(start, place) });
  }
  return fields;
}

/** @param {bigint | Bytes | undefined} message @param {number} number */
const field = (message, number) => fieldsOf(message)?.find((found) => found.number === number)?.value;

/** @type {Reader} */
const scalar = (value) =>
  typeof value === "bigint" ? String(value) : JSON.stringify(toPlainText(value) ?? `base64:${btoa(value)}`);

/** @type {Reader} */
const flag = (value) => String(value !== 0n);

/** @type {Reader} */
const time = (value) => JSON.stringify(new Date(Number(field(value, 1)) * 1000).toJSON()?.replace(".000", "") ?? "");

/** On one line: spread out, the managed fields would be most of every object. @type {Reader} */
function embeddedJSON(value) {
  const text = toPlainText(String(field(value, 1))) ?? "";
  return parseJSON(text) ? text : scalar(value);
}

/** A field without a schema: text if it looks like text, otherwise a message if it can be one. @param {bigint | Bytes} value @param {number} depth @returns {Tree} */
function guess(value, depth) {
  const isText = typeof value === "string" && !value.startsWith("\n") && toPlainText(value) !== null;
  return isText || depth > DEEPEST / 2 ? scalar(value) : message(value, {}, depth + 1);
}

/** @param {bigint | Bytes} bytes @param {Schema} schema @returns {Tree} */
function message(bytes, schema, depth = 0) {
  const fields = fieldsOf(bytes);
  if (!fields) return scalar(bytes);
  /** @type {[string, Tree][]} */
  const members = [];
  for (const [number, group] of Map.groupBy(fields, (found) => found.number)) {
    const [name, read, form] = schema[number] ?? [`field ${number}`, (value) => guess(value, depth)];
    const values = group.map((found) => found.value);
    if (form === "map") {
      /** @param {bigint | Bytes} entry @returns {[string, Tree]} */
      const pair = (entry) => [toPlainText(String(field(entry, 1) ?? "")) ?? "", read(field(entry, 2) ?? "")];
      members.push([name, { members: values.map(pair) }]);
    } else if (form === "list" || values.length > 1) {
      members.push([name, values.map((value) => read(value))]);
    } else if (values[0] !== "" && values[0] !== 0n) {
      // Kubernetes also writes the fields that are not set.
      members.push([name, read(values[0])]);
    }
  }
  return { members };
}

/** @param {Schema} schema @returns {Reader} */
const of = (schema) => (value) => message(value, schema);

const OWNER = of({
  1: ["kind", scalar],
  3: ["name", scalar],
  4: ["uid", scalar],
  5: ["apiVersion", scalar],
  6: ["controller", flag],
  7: ["blockOwnerDeletion", flag],
});

const MANAGED_FIELDS = of({
  1: ["manager", scalar],
  2: ["operation", scalar],
  3: ["apiVersion", scalar],
  4: ["time", time],
  6: ["fieldsType", scalar],
  7: ["fieldsV1", embeddedJSON],
  8: ["subresource", scalar],
});

const METADATA = of({
  1: ["name", scalar],
  2: ["generateName", scalar],
  3: ["namespace", scalar],
  4: ["selfLink", scalar],
  5: ["uid", scalar],
  6: ["resourceVersion", scalar],
  7: ["generation", scalar],
  8: ["creationTimestamp", time],
  9: ["deletionTimestamp", time],
  10: ["deletionGracePeriodSeconds", scalar],
  11: ["labels", scalar, "map"],
  12: ["annotations", scalar, "map"],
  13: ["ownerReferences", OWNER, "list"],
  14: ["finalizers", scalar, "list"],
  17: ["managedFields", MANAGED_FIELDS, "list"],
});

/** The kinds whose content is what people come to read. @type {Record<string, Schema>} */
const KINDS = {
  ConfigMap: { 2: ["data", scalar, "map"], 3: ["binaryData", scalar, "map"], 4: ["immutable", flag] },
  Secret: { 2: ["data", scalar, "map"], 3: ["type", scalar], 5: ["immutable", flag] },
};

/** @param {Bytes} value @returns {Tree | null} */
export function decodeKubernetes(value) {
  if (!value.startsWith("k8s\0")) return null;
  const [type, body] = [field(value.slice(4), 1), field(value.slice(4), 2)];
  const kind = field(type, 2);
  if (typeof kind !== "string" || body === undefined) return null;
  const object = message(body, { 1: ["metadata", METADATA], ...(Object.hasOwn(KINDS, kind) && KINDS[kind]) });
  if (typeof object === "string" || Array.isArray(object)) return null;
  return { members: [["apiVersion", scalar(field(type, 1) ?? "")], ["kind", scalar(kind)], ...object.members] };
}
