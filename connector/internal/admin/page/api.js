// Requests to the admin API. A token is stored in sessionStorage, so it lasts only as long as the tab. A password is
// kept only in memory.

const apiRoot = new URL("../api/v1/", import.meta.url);
const tokenKey = "natstomp.token";

// APIError is a failed request. Its status is the HTTP status, or 0 if the node did not respond.
export class APIError extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

// credentials holds what the user has signed in with. From a 401 response until the next sign-in, refusal is the
// response's error text. acceptsLogins says whether the node accepts names and passwords, besides tokens.
let basicAuthorization = "";
export const credentials = {
  refusal: null,
  acceptsLogins: false,
  authorization: () =>
    basicAuthorization || (sessionStorage.getItem(tokenKey) ? `Bearer ${sessionStorage.getItem(tokenKey)}` : ""),
  // set takes a token, or a password and a name.
  set: (secret, name) => {
    credentials.forget();
    credentials.refusal = null;
    if (name)
      basicAuthorization = `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${secret}`)))}`;
    else sessionStorage.setItem(tokenKey, secret);
  },
  forget: () => {
    basicAuthorization = "";
    sessionStorage.removeItem(tokenKey);
  },
};

// takeTokenFromURL logs in with the link that natstomp prints at startup, which ends in #token=. It removes the token
// from the address bar. Browsers do not send the fragment to the server, so the token appears in no HTTP log.
function takeTokenFromURL() {
  const [, text] = location.hash.match(/^#token=([\w-]+)$/) ?? [];
  if (!text) return;
  credentials.set(text);
  history.replaceState(null, "", "#/");
}
takeTokenFromURL();
addEventListener("hashchange", takeTokenFromURL); // This listener runs before the one that shows the view.

// signInHandler is called when a request fails because the credentials are missing or invalid.
let signInHandler = () => {};
export const onSignInNeeded = (handler) => {
  signInHandler = handler;
};

async function request(path, { method = "GET", query = {}, body, signal } = {}) {
  const url = new URL(path, apiRoot);
  for (const [name, value] of Object.entries(query)) {
    for (const item of [value].flat()) if (item !== undefined && item !== "") url.searchParams.append(name, item);
  }
  const authorization = credentials.authorization(),
    headers = authorization ? { Authorization: authorization } : {};
  if (body) headers["Content-Type"] = "application/json";
  let response;
  try {
    response = await fetch(url, { method, headers, body: body && JSON.stringify(body), signal, cache: "no-store" });
  } catch (err) {
    if (err.name === "AbortError") throw err;
    throw new APIError(0, "The node is not responding.");
  }
  if (response.ok) return response;
  const text = await response.json().then(
    ({ error }) => error,
    () => response.statusText,
  );
  if (response.status === 401 && authorization === credentials.authorization() && credentials.refusal === null) {
    credentials.refusal = text;
    credentials.acceptsLogins = response.headers.get("Natstomp-Accepts-Logins") === "true";
    signInHandler();
  }
  throw new APIError(response.status, text);
}

// fetchJSON sends a request and returns the decoded JSON response. The options are method, query, body and signal.
export const fetchJSON = async (path, options) => (await request(path, options)).json();

// streamJSONLines calls onOpen when the response starts, and then onLine for each JSON line as it arrives.
export async function streamJSONLines(path, options, onOpen, onLine) {
  const response = await request(path, options);
  onOpen();
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let partialLine = "";
  for (;;) {
    const { value, done } = await reader.read();
    options.signal.throwIfAborted(); // The decoder may still have had data.
    if (done) return;
    const lines = (partialLine + value).split("\n");
    partialLine = lines.pop();
    for (const line of lines) if (line) onLine(JSON.parse(line));
  }
}

// encodeName escapes a name for use in a URL.
export const encodeName = encodeURIComponent;
