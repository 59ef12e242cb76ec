// Writes, reads and conditionally updates a key through the HTTP API. It needs Node.js 18 or later
// and no package.
//
//   node examples/node/with-http.mjs [URL]
//
// The default URL is node 1 of deploy/quickstart. For a secure cluster, give an https URL, and set
// KV_TOKEN to a token and NODE_EXTRA_CA_CERTS to the path of ca.crt.

const url = process.argv[2] ?? "http://127.0.0.2:8401";
const token = process.env.KV_TOKEN;

async function call(method, key, body, headers = {}) {
  const response = await fetch(`${url}/v1/kv/default/${encodeURIComponent(key)}`, {
    method,
    body,
    headers: token ? { ...headers, Authorization: `Bearer ${token}` } : headers,
  });
  if (!response.ok && response.status !== 412) throw new Error(await response.text());
  return response;
}

await call("PUT", "cart/alice", "tea");
const read = await call("GET", "cart/alice");
const cart = await read.text();
console.log("cart:", cart);

// If-Match makes a write safe to retry, because only the first attempt finds this version.
const condition = { "If-Match": read.headers.get("ETag") };
for (const attempt of [1, 2]) {
  const response = await call("PUT", "cart/alice", `${cart},milk`, condition);
  console.log(`attempt ${attempt}:`, response.ok ? "written" : (await response.json()).outcome);
}

console.log("cart:", await (await call("GET", "cart/alice")).text());
await call("DELETE", "cart/alice");
