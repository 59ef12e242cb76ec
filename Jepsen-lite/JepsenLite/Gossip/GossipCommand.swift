internal import KVSimulator

/// `jepsen-lite gossip`: measures the failure detector's latency, traffic and false positives in
/// simulation.
package enum GossipCommand {
  private static let usage = """
    usage: jepsen-lite gossip [options]
    Measures the gossip failure detector on a simulated network. Defaults are in
    parentheses. For each cluster size it reports:
      - the time until all nodes see each other as up after a start
      - the time until all nodes learn the new address of a restarted node
      - the time until a dead node is suspected, until it is declared down, and
        until all nodes see it as down
      - messages and bytes per node per second
      - the number of live nodes wrongly declared down

      --nodes N,…      cluster sizes, from 3 to 1000 (10,100,1000)
      --loss PERCENT   datagram loss rate (10)
      --slow N         starve N nodes of CPU time for a minute, and report only the
                       traffic and the nodes wrongly declared down (0)
      --plain          disable the Lifeguard extensions to SWIM
      --seed N         random seed (1)
    exit codes: 0 measured, 2 usage
    """

  private struct Problem: Error { var text: String }

  private struct Arguments {
    var nodes = [10, 100, 1000]
    var options = GossipRun.Options()

    init(_ arguments: [String]) throws(Problem) {
      var remaining = arguments[...]
      while let flag = remaining.popFirst() {
        if flag == "--plain" {
          options.usesLifeguard = false
          continue
        }
        guard ["--nodes", "--loss", "--slow", "--seed"].contains(flag) else {
          throw Problem(text: "unknown option \(flag)")
        }
        guard let value = remaining.popFirst() else { throw Problem(text: "\(flag) needs a value") }
        try apply(flag, value)
      }
      guard options.slowNodes < nodes.min() ?? 0 else {
        throw Problem(text: "--slow \(options.slowNodes): at least one node must not be slow")
      }
    }

    private mutating func apply(_ flag: String, _ value: String) throws(Problem) {
      switch flag {
      case "--nodes":
        let given = value.split(separator: ",").map { Int($0) }
        nodes = given.compactMap(\.self)
        guard !nodes.isEmpty, nodes.count == given.count, nodes.allSatisfy((3...1000).contains)
        else {
          throw Problem(text: "--nodes needs numbers from 3 to 1000, not \(value)")
        }
      case "--loss": options.lossPercent = try Self.number(flag, value, 0...50)
      case "--slow": options.slowNodes = Int(try Self.number(flag, value, 0...999))
      default: options.seed = try Self.number(flag, value, 0...UInt64.max)
      }
    }

    private static func number(
      _ flag: String, _ value: String, _ range: ClosedRange<UInt64>
    ) throws(Problem) -> UInt64 {
      guard let number = UInt64(value), range.contains(number) else {
        throw Problem(
          text: "\(flag) needs a number from \(range.lowerBound) to \(range.upperBound), not "
            + value)
      }
      return number
    }
  }

  package static func run(_ arguments: [String]) -> SimulationCommand.ExitCode {
    if arguments == ["--help"] || arguments == ["-h"] {
      SimulationCommand.show(usage)
      return .passed
    }
    let parsed: Arguments
    do { parsed = try Arguments(arguments) } catch {
      SimulationCommand.printError(error.text + "\n" + usage)
      return .usage
    }
    SimulationCommand.show(GossipMeasurement.heading)
    for nodes in parsed.nodes {
      var options = parsed.options
      options.nodes = nodes
      SimulationCommand.show(GossipMeasurement(options).row)
    }
    return .passed
  }
}
