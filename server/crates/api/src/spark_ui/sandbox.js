// Spark's scripts fail without storage, which a sandbox forbids. These last as long as the page.
for (const name of ["localStorage", "sessionStorage"]) {
  const items = new Map();
  const value = {
    getItem: (key) => items.get(key) ?? null,
    setItem: (key, item) => void items.set(key, String(item)),
    removeItem: (key) => void items.delete(key),
  };
  Object.defineProperty(window, name, { value });
}
Object.defineProperty(document, "cookie", { get: () => "", set() {} });

// Adds the key to the page's requests, which may go only to this port. Later scripts can replace any
// global or method, so the key is passed only to functions that are saved here.
(() => {
  "use strict";
  const header = ["doyen-ui-key", document.currentScript.dataset.key];
  document.currentScript.remove();
  const { apply } = Reflect;
  const { send, setRequestHeader } = XMLHttpRequest.prototype;
  XMLHttpRequest.prototype.send = function (body) {
    apply(setRequestHeader, this, header);
    apply(send, this, [body]);
  };
  const { fetch, Request } = window;
  const headersOf = Object.getOwnPropertyDescriptor(Request.prototype, "headers").get;
  const { set } = Headers.prototype;
  window.fetch = async (resource, options) => {
    const request = new Request(resource, options);
    apply(set, apply(headersOf, request, []), header);
    return fetch(request);
  };
})();
