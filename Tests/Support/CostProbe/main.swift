// Counts the work of a three-node cluster and its clients for each operation of a load.
// docs/testing/overview.md describes the budgets that the tests set for these counts.
internal import Glibc
internal import KVBase
internal import KVRocks

/// Not inlined, so that a profiler can be limited to it.
@inline(never) func measuredPart(_ body: () throws -> Void) rethrows { try body() }

let words = Array(CommandLine.arguments.dropFirst())
guard words.count == 4, ["put", "get", "ap-put", "ap-get", "idle", "ap-idle"].contains(words[0]),
  let concurrency = Int(words[1]), (1...1000).contains(concurrency),
  let partitions = Int(words[2]), (1...256).contains(partitions)
else {
  print("usage: cost-probe [ap-]put|get|idle CLIENTS PARTITIONS EMPTY-FOLDER")
  exit(2)
}

RocksStore.disablePerfCounters()
let cluster = try ProbeCluster(partitions: partitions, clients: 8, folder: words[3])
try cluster.idle(for: .seconds(3))
var load = try ProbeLoad(cluster, isAP: words[0].hasPrefix("ap-"))
let isIdle = words[0].hasSuffix("idle")
let writes = words[0].hasSuffix("put")
try isIdle ? cluster.idle(for: .seconds(3)) : load.run(500, concurrency: 64, writes: writes)

// The costs of an idle cluster are those of one second.
let operations = isIdle ? 1 : min(4000, concurrency * 500)
cluster.costs = Costs()
try measuredPart {
  try isIdle
    ? cluster.idle(for: .seconds(1))
    : load.run(operations, concurrency: concurrency, writes: writes)
}
let costs = cluster.costs
for (name, count) in [
  ("allocations", costs.allocations), ("messages", costs.messages),
  ("socket-writes", costs.socketWrites), ("syncs", costs.syncs),
] {
  print(name, Double(count) / Double(operations))
}
