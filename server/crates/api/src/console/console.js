// Keeps a page current, follows a log, and sends actions to the REST API.
// Only the server makes HTML; whatever else arrives here becomes a text node.

const POLL_MS = 3000; // Progress and membership have no events.
const REFRESH_GAP_MS = 700;
// A page that is slow to make pauses for a multiple of that time. A filter may search the whole history.
const REFRESH_GAP_FACTOR = 4;
const REFRESH_GAP_MAX_MS = document.getElementById("filter") && location.search ? 60000 : 5000;
const RETRY_MS = 2000;
const OVERLOAD_PAUSE_MAX_MS = 30000;
const LOG_TAIL_BYTES = 65536;
const LOG_CHARS_MAX = 500000;

const byId = (id) => document.getElementById(id);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
// A URL of this server without the credentials that the page's URL may have.
const own = (path) => location.origin + path;

function show(id, text) {
  byId(id).textContent = text;
  byId(id).hidden = !text;
}

// Single sign-on

let renewal = null;
let isLoginExpired = false;

// Whether the login holds again. A refresh token may work only once, so tabs take turns.
function renewLogin() {
  const renew = () => fetch(own("/console/login/renew"), { method: "POST", signal: AbortSignal.timeout(30000) });
  renewal ??= navigator.locks.request("login", renew).finally(() => (renewal = null));
  return renewal.then(({ ok, status }) => {
    if (!ok && status !== 401) throw new Error(`The login cannot be renewed now (status ${status}).`);
    setLoginExpired(!ok);
    return ok;
  });
}

function setLoginExpired(isExpired) {
  isLoginExpired = isExpired;
  if (byId("expired")) byId("expired").hidden = !isExpired;
}

// A `fetch` for one loop. After a refusal for overload, the error has the pause before the next request.
function politeFetch() {
  let refusals = 0;
  return async (path, options) => {
    let response = await fetch(own(path), options);
    if (response.headers.get("doyen-error") === "login-expired") {
      // The page goes on asking, and so finds a login of another tab.
      if (isLoginExpired || !(await renewLogin())) throw new Error("the login has expired");
      response = await fetch(own(path), options);
    }
    if (response.ok) setLoginExpired(false);
    refusals = response.headers.get("doyen-error") === "overloaded" ? refusals + 1 : 0;
    if (!refusals) return response;
    response.body?.cancel();
    const asked = 1000 * Number(response.headers.get("retry-after")) || 0;
    const pauseMs = Math.max(asked, Math.min(POLL_MS * 2 ** (refusals - 1), OVERLOAD_PAUSE_MAX_MS)) * (1 + Math.random());
    throw Object.assign(new Error(`the servers are overloaded; next try in ${Math.round(pauseMs / 1000)} s`), { pauseMs });
  };
}
const fetchPage = politeFetch();
const fetchLog = politeFetch();

// Live regions

const rendered = new Map([...document.querySelectorAll("[data-live]")].map((e) => [e.id, e.innerHTML]));
let isOutdated = false;
let isRefreshing = false;
let isRefused = false;
let overloadPauseMs = 0;

function setLive(isLive) {
  show("live", isLive ? "live" : "offline");
  byId("live").className = `badge ${isLive ? "good" : "bad"}`;
}

function replaceRegion(fresh) {
  const region = byId(fresh.id);
  const selection = getSelection();
  if (!region || rendered.get(fresh.id) === fresh.innerHTML) return;
  if (!selection.isCollapsed && selection.containsNode(region, true)) return;
  const identity = (element) => element.getAttribute("href") ?? element.dataset.delete ?? element.dataset.run ?? element.dataset.again;
  const focused = region.contains(document.activeElement) && identity(document.activeElement);
  rendered.set(fresh.id, fresh.innerHTML);
  for (const { id } of region.querySelectorAll("details[open]")) fresh.querySelector(`#${id}`)?.setAttribute("open", "");
  region.replaceChildren(...fresh.childNodes);
  const controls = [...region.querySelectorAll("a, button")];
  if (focused) controls.find((control) => identity(control) === focused)?.focus({ preventScroll: true });
}

async function load() {
  const response = await fetchPage(location.pathname + location.search, { signal: AbortSignal.timeout(20000) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  // Repeating a refused login would lock the user out.
  isRefused = [401, 403, 429].includes(response.status);
  if (!response.ok) throw new Error(page.getElementById("reason")?.textContent ?? `status ${response.status}`);
  // The name of a context may have passed to a new one, which has another log.
  const hasOtherLog = page.getElementById("log")?.dataset.owner !== byId("log")?.dataset.owner;
  if (byId("failure") || hasOtherLog) location.reload();
  page.querySelectorAll("[data-live]").forEach(replaceRegion);
}

async function refresh() {
  isOutdated = true;
  if (isRefreshing) return;
  isRefreshing = true;
  while (isOutdated && !isRefused && !document.hidden) {
    isOutdated = false;
    const begun = performance.now();
    try {
      await load();
      show("outage", "");
      setLive(true);
      overloadPauseMs = 0;
    } catch (error) {
      if (!byId("failure")) show("outage", isLoginExpired ? "" : `This page is out of date: ${error.message}`);
      setLive(false);
      overloadPauseMs = error.pauseMs ?? 0;
    }
    const gap = (performance.now() - begun) * REFRESH_GAP_FACTOR;
    await sleep(Math.max(Math.min(gap, REFRESH_GAP_MAX_MS), REFRESH_GAP_MS, overloadPauseMs));
  }
  isRefreshing = false;
}

async function watch(signal) {
  let events;
  signal.addEventListener("abort", () => events?.close());
  while (!signal.aborted && !isRefused) {
    const path = document.body.dataset.events;
    if (path && !overloadPauseMs && !byId("failure") && (!events || events.readyState === EventSource.CLOSED)) {
      events = new EventSource(own(path));
      for (const name of ["ready", "job", "context", "missed"]) events.addEventListener(name, refresh);
    }
    await sleep(POLL_MS);
    if (!signal.aborted) refresh();
  }
  events?.close();
}

// Logs

const log = { element: byId("log"), offset: null, chars: 0, isComplete: false, decoder: new TextDecoder() };
// What a terminal keeps between writes. `held` is the start of an escape sequence whose end has not arrived.
const terminal = { colour: "", bold: "", held: "", line: [], isReturned: false };

const COLOURS = ["grey", "red", "green", "yellow", "blue", "magenta", "cyan", ""];
// An escape sequence (ECMA-48), or another control character but a tab or a line feed.
const CONTROL = /(\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]|[\x00-\x08\x0b-\x1f\x7f])/;
const UNFINISHED = /\x1b(?:\[[0-?]{0,64}|\][^\x07\x1b\n]{0,2048}\x1b?|[ -/]?)$/;

// Only the basic text colours and bold are shown.
function setStyle(parameters) {
  const codes = parameters.split(";").map((code) => parseInt(code) || 0);
  while (codes.length) {
    const code = codes.shift();
    if (code === 0 || code === 1 || code === 22) terminal.bold = code === 1 ? "bold" : "";
    if (code === 0 || code === 38 || code === 39) terminal.colour = "";
    if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) terminal.colour = COLOURS[code % 10];
    if (code === 38 || code === 48) codes.splice(0, codes[0] === 5 ? 2 : 4);
  }
}

function addText(text) {
  if (!text) return [];
  const span = Object.assign(document.createElement("span"), { textContent: text });
  span.className = `${terminal.colour} ${terminal.bold}`.trim();
  log.chars += text.length;
  return [log.element.appendChild(span)];
}

function removeText(span) {
  if (span.isConnected) log.chars -= span.textContent.length;
  span.remove();
}

// Text after a carriage return replaces its line, as a progress bar expects.
function write(text) {
  if (terminal.isReturned && text[0] !== "\n") terminal.line.splice(0).forEach(removeText);
  terminal.isReturned = false;
  const lastLine = text.lastIndexOf("\n") + 1;
  if (addText(text.slice(0, lastLine)).length) terminal.line = [];
  terminal.line.push(...addText(text.slice(lastLine)));
}

function appendLog(piece) {
  const { element } = log;
  const isAtEnd = element.scrollHeight - element.scrollTop - element.clientHeight < 24;
  const text = terminal.held + piece;
  terminal.held = text.match(UNFINISHED)?.[0] ?? "";
  text.slice(0, text.length - terminal.held.length).split(CONTROL).forEach((part, index) => {
    if (index % 2 === 0) part && write(part);
    else if (part === "\r") terminal.isReturned = true;
    else if (part.startsWith("\x1b[") && part.endsWith("m")) setStyle(part.slice(2, -1));
  });
  if (log.chars > LOG_CHARS_MAX) {
    while (log.chars > LOG_CHARS_MAX / 2) {
      const first = element.firstChild;
      const excess = log.chars - LOG_CHARS_MAX / 2;
      if (first.textContent.length <= excess) removeText(first);
      else [first.textContent, log.chars] = [first.textContent.slice(excess), log.chars - excess];
    }
    element.classList.add("shortened");
  }
  if (isAtEnd) element.scrollTop = element.scrollHeight;
}

async function readLog(signal) {
  const from = log.offset ?? -LOG_TAIL_BYTES;
  const response = await fetchLog(`${log.element.dataset.source}?follow=true&from=${from}`, { signal });
  const code = response.headers.get("doyen-error");
  if (!response.ok) throw new Error(explain(response.status, code, await response.text()));
  const header = (name) => response.headers.get(`doyen-log-${name}`);
  const skipped = Number(header("offset")) - (log.offset ?? 0);
  if (skipped > 0) appendLog(`[${skipped} bytes are not shown]\n`);
  log.offset = Number(header("offset"));
  show("log-state", header("state") === "open" ? "following" : "");
  const reader = response.body.getReader();
  for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
    log.offset += piece.value.length;
    appendLog(log.decoder.decode(piece.value, { stream: true }));
  }
  log.isComplete = header("state") !== "open" && log.offset >= Number(header("end"));
  if (log.isComplete) show("log-state", header("state"));
}

async function followLog(signal) {
  while (log.element && !log.isComplete && !isRefused && !signal.aborted) {
    try {
      await readLog(signal);
      await sleep(100);
    } catch (error) {
      if (!signal.aborted) show("log-state", `reconnecting: ${error.message}`);
      await sleep(error.pauseMs ?? RETRY_MS);
    }
  }
}

// A browser has six connections to a server, so a hidden tab gives its streams back.
let streams;
function connect() {
  streams?.abort();
  if (document.hidden) return;
  streams = new AbortController();
  watch(streams.signal);
  followLog(streams.signal);
}
document.addEventListener("visibilitychange", connect);
addEventListener("focus", () => (isLoginExpired = false));
connect();

// Actions

function explain(status, code, text) {
  if (code === "origin-refused") {
    return `Add ${location.origin} to doyen.allowed-origins to use actions under this name.`;
  }
  try {
    const { result } = JSON.parse(text);
    return `${status}: ${result.message ?? result}`;
  } catch {
    return `${status}: ${text}`;
  }
}

// A request without a valid login has done nothing, so it is safe to repeat.
async function call(...request) {
  try {
    return await send(...request);
  } catch (error) {
    if (error.code !== "login-expired") throw error;
    if (await renewLogin()) return send(...request);
    throw new Error("Nothing was done, because your login has expired. Log in again, and repeat it.");
  }
}

// Unlike fetch, XMLHttpRequest reports the progress of an upload.
function send(method, path, { body, headers = {}, progress } = {}) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(method, own(path));
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    if (progress) request.upload.onprogress = (event) => (progress.value = event.loaded / event.total);
    request.onerror = () => reject(new Error("The connection failed; the action may or may not have happened."));
    request.onload = () => {
      const { status, responseText } = request;
      const code = request.getResponseHeader("doyen-error");
      if (status < 300) resolve(responseText);
      else reject(Object.assign(new Error(explain(status, code, responseText)), { status, code }));
    };
    request.send(body);
  });
}

let toastTimer;
async function act(button, action) {
  button.disabled = true;
  show("toast", "");
  clearTimeout(toastTimer);
  try {
    const [done, ...warnings] = [await action()].flat();
    show("toast", [done, ...warnings].join("\n"));
    byId("toast").className = `notice ${warnings.length ? "warn" : "good"}`;
    // Warnings stay until they are clicked away.
    if (!warnings.length) toastTimer = setTimeout(() => show("toast", ""), 5000);
  } catch (error) {
    show("toast", error.message);
    byId("toast").className = "notice bad";
  }
  button.disabled = false;
  refresh();
}

function onSubmit(id, action) {
  byId(id)?.addEventListener("submit", (event) => {
    event.preventDefault();
    act(event.target.querySelector("button"), () => action(event.target));
  });
}

document.addEventListener("click", ({ target }) => {
  if (target.id === "toast" && getSelection().isCollapsed) show("toast", "");
  if (target.id === "logout") {
    act(target, async () => {
      const response = await navigator.locks.request("login", () => send("POST", "/console/logout"));
      location.assign(JSON.parse(response).result);
      return "Logged out.";
    });
  }
  if (target.dataset?.delete && confirm(target.dataset.confirm)) {
    act(target, () => call("DELETE", target.dataset.delete).then(() => `${target.textContent}: accepted.`));
  }
  if (target.dataset?.again && confirm(target.dataset.confirm)) {
    act(target, () => submit(target.dataset.again, null, "/console/jobs/"));
  }
  if (target.dataset?.run) {
    byId("submit").appName.value = target.dataset.run;
    byId("submit").dispatchEvent(new Event("input"));
    byId("submit").classPath.focus();
  }
});

byId("upload")?.file.addEventListener("change", ({ target: { form, files } }) => {
  const [, stem, extension] = files[0]?.name.match(/^(.*?)(?:\.([^.]*))?$/s) ?? [];
  form.binary.value ||= stem ?? "";
  const known = [...form.media.options].findIndex((option) => option.dataset.extension === extension);
  form.media.selectedIndex = Math.max(known, 0);
});

byId("upload-data")?.file.addEventListener("change", ({ target: { form, files } }) => (form.stem.value ||= files[0]?.name ?? ""));

async function upload(form, path, type) {
  const progress = form.querySelector("progress");
  const request = { body: form.file.files[0], headers: { "Content-Type": type }, progress };
  progress.hidden = false;
  const response = await call("POST", path, request).finally(() => (progress.hidden = true));
  form.reset();
  return JSON.parse(response);
}

onSubmit("upload", async (form) => {
  const name = form.binary.value;
  const { warnings = [] } = await upload(form, `/binaries/${encodeURIComponent(name)}`, form.media.value);
  return [`Uploaded ${name}.`, ...warnings.map((warning) => `Warning: ${warning}`)];
});

onSubmit("upload-data", async (form) => {
  const { result } = await upload(form, `/data/${encodeURIComponent(form.stem.value)}`, "application/octet-stream");
  return `Uploaded ${result.filename}.`;
});

onSubmit("share", async (form) => {
  const query = new URLSearchParams({ [form.kind.value]: form.grantee.value, right: form.right.value });
  const { warnings = [] } = JSON.parse(await call("POST", `${form.dataset.path}?${query}`));
  form.grantee.value = "";
  return ["Shared.", ...warnings.map((warning) => `Warning: ${warning}`)];
});

// A second click cannot make a second job or context: the key outlives a submission whose outcome is unknown, and
// one that has succeeded, since this page stays until the job's has loaded.
let idempotencyKey = null;
addEventListener("pageshow", ({ persisted }) => persisted && (idempotencyKey = null));
for (const id of ["submit", "query", "create"]) byId(id)?.addEventListener("input", () => (idempotencyKey = null));

const queryOf = (fields) => new URLSearchParams(fields.filter(({ value }) => value).map(({ name, value }) => [name, value]));

function postOnce(path, body) {
  idempotencyKey ??= crypto.getRandomValues(new Uint32Array(4)).join("-");
  return call("POST", path, { body, headers: { "Idempotency-Key": idempotencyKey } }).catch((error) => {
    // A refused login says nothing about an earlier attempt.
    if (error.status < 500 && ![401, 429].includes(error.status)) idempotencyKey = null;
    throw error;
  });
}

onSubmit("create", async (form) => {
  const name = form.context.value;
  const query = queryOf([form["num-cpu-cores"], form["memory-per-node"]]);
  // Settings may hold secrets, so they stay out of the URL.
  const body = `spark.context-settings { ${form.settings.value}\n}`;
  show("starting", `Starting ${name}…`);
  try {
    const { warnings = [] } = JSON.parse(await postOnce(`/contexts/${encodeURIComponent(name)}?${query}`, body));
    form.reset();
    return [`Created ${name}.`, ...warnings.map((warning) => `Warning: ${warning}`)];
  } catch (error) {
    // Another click asks for another start, which is refused while this context has the name.
    if (error.status === 500 || error.code === "in-progress") idempotencyKey = null;
    if (error.code === "in-progress") return [`${name} is still starting.`, "The list shows when it runs, or why it failed."];
    throw error;
  } finally {
    show("starting", "");
  }
});

// Submits a job, and opens the page whose URL ends with the job's id.
async function submit(path, body, page) {
  const report = await postOnce(path, body);
  location.assign(page + encodeURIComponent(JSON.parse(report).jobId));
  return "Submitted.";
}

onSubmit("submit", (form) => {
  const query = queryOf([form.appName, form.classPath, form.context]);
  return submit(`/jobs?${query}`, form.config.value, "/console/jobs/");
});

onSubmit("query", (form) => {
  // The parameters are sent as they were typed: parsing would round their numbers.
  const fields = [form.parameters, form.conf, form.variables, form.env].filter(Boolean);
  const objects = fields.map((field) => `"${field.name}":${field.value.trim() || "{}"}`);
  const body = `{${objects.join(",")},"sql":${JSON.stringify(form.sql.value)}}`;
  const context = form.context.value && `/contexts/${encodeURIComponent(form.context.value)}`;
  return submit(`${context}/sql`, body, "/console/sql?job=");
});

byId("query")?.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) byId("query").querySelector("button").click();
});
