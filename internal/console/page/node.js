// Sends requests to the node that served the page.

export const timeoutMillis = 5000;

// ask returns { data } with the node's response, or { failure } with a sentence for the viewer.
export async function ask(path) {
  try {
    // Build the URL from the origin, because fetch rejects a URL that contains credentials.
    const response = await fetch(new URL(path, location.origin + location.pathname), { signal: AbortSignal.timeout(timeoutMillis) });
    if (response.ok) return { data: await response.json() };
    return { failure: `The node rejected the request: ${(await response.text()).split("\n")[0].replace(/\.$/, "")}.` };
  } catch {
    return { failure: `The node at ${location.host} does not respond.` };
  }
}
