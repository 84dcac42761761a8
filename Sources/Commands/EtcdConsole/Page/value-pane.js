// One value, with the choice of its form.

/** @import { Content } from "./api.js" */
/** @import { Form } from "./values.js" */
import { fill, h } from "./dom.js";
import { abridged, hiddenBlock, switches } from "./kubernetes.js";
import { copy, iconButton, segments } from "./parts.js";
import { currentRoute, remember } from "./route.js";
import { encryptionNote, examine, objectSummary, valueBlock, written } from "./values.js";

/** @param {Content} content */
export function valuePane(content) {
  const value = examine(content);
  const wish = /** @type {Form} */ (currentRoute().parameters.form);
  let form = Object.hasOwn(value.forms, wish) ? wish : value.best;
  const place = h("div", { class: "grow" });
  const { wishes, secrets, managedFields } = switches([value], draw);
  const copyValue = iconButton("copy", "Copy the value", () => copy(written(value, form), "Value"));
  function draw() {
    const isRaw = form === "text" || form === "hex";
    const isMasked = Boolean(secrets) && !wishes.secrets;
    if (managedFields) managedFields.hidden = isRaw;
    copyValue.hidden = isMasked;
    // Only a tree can be masked in parts.
    fill(place, isMasked && (isRaw || !value.tree) ? hiddenBlock() : valueBlock(abridged(value, wishes), form));
  }
  const forms = segments("Show as", value.forms, form, (choice) => {
    form = choice;
    remember({ form });
    draw();
  });
  draw();
  const actions = h("div", { class: "actions" }, secrets, managedFields, copyValue);
  return [encryptionNote(value) ?? objectSummary(value), h("div", { class: "toolbar" }, forms, actions), place];
}
