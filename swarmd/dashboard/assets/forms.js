// Encodes the fields of a form. Private ones go only into the body of a request, and all others into an address.

const MAX_FILE_BYTES = 1000 * 1024;

/**
 * @param {string} base
 * @param {HTMLFormElement} form
 */
export function withFields(base, form) {
  const address = new URL(base);
  // A dialog belongs to a row of the current page, while a new search begins on the first one.
  if (!form.closest("dialog")) address.searchParams.delete("page");
  for (const [name, value] of new FormData(form)) {
    if (value && !isPrivate(form, name)) address.searchParams.set(name, portable(form, name, String(value)));
    else address.searchParams.delete(name);
  }
  return address.href;
}

/**
 * Converts a time to UTC, so that the address means the same in another zone.
 * @param {HTMLFormElement} form
 * @param {string} name
 * @param {string} value
 */
function portable(form, name, value) {
  const isLocalTime = form.querySelector(`[name="${name}"][type="datetime-local"]`) !== null;
  return (isLocalTime && new Date(value).toJSON()) || value;
}

/** @param {HTMLFormElement} form */
export async function privateFields(form) {
  const fields = [];
  for (const [name, value] of new FormData(form)) {
    if (!isPrivate(form, name)) continue;
    if (typeof value === "string") fields.push(`${name}=${encodeURIComponent(value)}`);
    else if (value.name) fields.push(`${name}=${await encodeFile(value)}`);
  }
  return fields.join("&");
}

/**
 * @param {HTMLFormElement} form
 * @param {string} name
 */
function isPrivate(form, name) {
  return form.querySelector(`[name="${name}"][data-private]`) !== null;
}

/** @param {File} file */
async function encodeFile(file) {
  if (file.size > MAX_FILE_BYTES) throw new Error(`the file ${file.name} is larger than 1,000 KiB`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  return Array.from(bytes, (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
}
