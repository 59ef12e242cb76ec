package import JepsenSupport
package import KVCommandLine
internal import KVSimulator

/// `jepsen-lite gossip`: measures the failure detector's latency, traffic and false positives in
/// simulation.
package enum GossipCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite gossip", "measure the gossip failure detector on a simulated network",
    examples: [("jepsen-lite gossip --nodes 10,100", "measure two cluster sizes")],
    flags: [
      Flag("nodes", value: "N,…", default: "10,100,1000", "cluster sizes, from 3 to 1000"),
      Flag("loss", value: "PERCENT", default: "10", "datagram loss rate"),
      Flag(
        "slow", value: "N", default: "0",
        "starve N nodes of CPU time for a minute, and report only the traffic and the nodes "
          + "wrongly declared down"
      ),
      Flag("plain", "disable the Lifeguard extensions to SWIM"),
      Flag("seed", value: "N", default: "1", "random seed"),
    ],
    notes: [
      "For each cluster size, it reports the time until all nodes see each other as up after a "
        + "start, and until all nodes learn the new address of a restarted node. For a dead node, "
        + "it reports the time until the node is suspected, until it is declared down, and until "
        + "all nodes see it as down. It also counts the messages and bytes per node per second, "
        + "and the live nodes wrongly declared down.",
      "exit codes: 0 measured, 2 usage",
    ])

  package static func execute(_ arguments: [String]) throws -> HarnessExit {
    let settings = try spec.settings(arguments)
    let sizes: [Int] = try settings.value("nodes", expected: "numbers from 3 to 1000") { text in
      let sizes = text.split(separator: ",").map { Int($0) ?? 0 }
      return !sizes.isEmpty && sizes.allSatisfy((3...1000).contains) ? sizes : nil
    }
    var options = GossipRun.Options()
    options.usesLifeguard = !settings.isOn("plain")
    options.lossPercent = try settings.number("loss", 0...50)
    options.slowNodes = try settings.number("slow", 0...999)
    options.seed = try settings.number("seed", 0...UInt64.max)
    guard options.slowNodes < (sizes.min() ?? 0) else {
      throw UsageError("--slow \(options.slowNodes): at least one node must not be slow")
    }
    Terminal.show(GossipMeasurement.heading)
    for nodes in sizes {
      options.nodes = nodes
      Terminal.show(GossipMeasurement(options).row)
    }
    return .passed
  }
}
