// The photo at the top of a contact, and how a person changes it.
import { safeUrl } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { ask, html, Icon, IconButton } from "../../ui.js";
import { Avatar } from "../../views/avatar.js";

/** The longest side of a photo that is sent, in pixels. */
const PHOTO_PX = 480;
/** A larger PNG is sent as a JPEG on white. */
const MAX_PNG_BYTES = 300_000;

/** @param {{ contact: import("../../../../../../clients/javascript/src/client.js").Contact, run: (act: () => Promise<unknown>) => void, isRunning: boolean, changed: () => void }} properties */
export function Photo({ contact, run, isRunning, changed }) {
  const choose = (/** @type {any} */ event) => {
    const [file] = event.target.files;
    event.target.value = "";
    if (file) run(async () => grapevine.contacts.setPhoto(contact.id, await smaller(file)).then(changed));
  };
  const remove = async () => {
    if (await ask(t.contacts.confirmRemovePhoto(contact.name), { help: t.contacts.removePhotoHelp, yes: t.common.remove }))
      await grapevine.contacts.deletePhoto(contact.id).then(changed);
  };
  const avatar = html`<${Avatar} contact=${contact} alt=${t.contacts.photo} />`;
  if (!mayWrite) return html`<div class="photo">${avatar}</div>`;
  return html`<div class="photo">
    <label title=${t.contacts.setPhoto}>
      ${avatar}<span class="photo-badge"><${Icon} name="camera" /></span>
      <input type="file" accept="image/*" class="visually-hidden" aria-label=${t.contacts.setPhoto} disabled=${isRunning} onChange=${choose} />
    </label>
    ${contact.photo && html`<${IconButton} icon="close" class="photo-badge" label=${t.contacts.removePhoto} aria-disabled=${isRunning} onClick=${() => run(remove)} />`}
  </div>`;
}

/** Scales a photo down, because a contact takes no large one. @param {File} file @returns {Promise<Blob>} */
async function smaller(file) {
  // Unlike `createImageBitmap`, an image element reads SVG too.
  const image = Object.assign(new Image(), { src: await safeUrl(file) });
  const refuse = () => Promise.reject(new Error(t.contacts.noImage));
  await image
    .decode()
    .catch(refuse)
    .finally(() => URL.revokeObjectURL(image.src));
  const scale = Math.min(1, PHOTO_PX / Math.max(image.width, image.height));
  const [width, height] = [image.width, image.height].map((side) => Math.max(1, Math.round(side * scale)));
  const canvas = new OffscreenCanvas(width, height);
  const context = /** @type {OffscreenCanvasRenderingContext2D} */ (canvas.getContext("2d"));
  context.drawImage(image, 0, 0, width, height);
  const isTransparent = context.getImageData(0, 0, width, height).data.some((value, index) => index % 4 === 3 && value < 255);
  const png = isTransparent && (await canvas.convertToBlob({ type: "image/png" }));
  if (png && png.size <= MAX_PNG_BYTES) return png;
  // A JPEG has no transparency, and would be black there.
  Object.assign(context, { globalCompositeOperation: "destination-over", fillStyle: "white" });
  context.fillRect(0, 0, width, height);
  return canvas.convertToBlob({ type: "image/jpeg", quality: 0.85 });
}
