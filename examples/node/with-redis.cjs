// Counts visits, transfers money and takes a lock with node-redis (`npm install redis@4`).
//
//   node examples/node/with-redis.cjs [URL]
//
// The default URL is node 1 of deploy/quickstart. For a secure cluster, give a URL such as
// rediss://:TOKEN@127.0.0.2:9401, and set NODE_EXTRA_CA_CERTS to the path of ca.crt.

const { randomUUID } = require("node:crypto");
const { createClient } = require("redis");

async function main() {
  const store = createClient({ url: process.argv[2] ?? "redis://127.0.0.2:9401" });
  await store.connect();

  await store.set("greeting", "hello", { EX: 60 });
  console.log("greeting:", await store.get("greeting"));
  console.log("visits:", await store.incr("visits"));

  // EXEC fails with a WatchError if another client changes the watched key first.
  await store.mSet({ alice: "100", bob: "0" });
  await store.watch("alice");
  if (Number(await store.get("alice")) >= 30) {
    await store.multi().decrBy("alice", 30).incrBy("bob", 30).exec();
  }
  console.log("balances:", ...(await store.mGet(["alice", "bob"])));

  // DELIFEQ releases the lock only if this client still holds it.
  const owner = randomUUID();
  if (await store.set("lock", owner, { NX: true, PX: 30_000 })) {
    try {
      console.log("lock: acquired");
    } finally {
      const wasHeld = await store.sendCommand(["DELIFEQ", "lock", owner]);
      console.log("lock:", wasHeld ? "released" : "expired");
    }
  }
  await store.quit();
}

main();
