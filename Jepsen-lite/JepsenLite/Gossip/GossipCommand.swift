internal import KVSimulator

/// `jepsen-lite gossip`: measures the failure detector's latency, traffic and false positives in
/// simulation.
package enum GossipCommand {
  private static let usage = """
    usage: jepsen-lite gossip [options]
    The failure detector of many nodes on a simulated network: how long it takes until
    all know all after a start, until all know of one that was restarted at another
    address, and until one that died is suspected, taken for down, and known to be down
    by all; what that costs; and how many nodes were taken for down that were not.
      --nodes N,…      from 3 to 1000 (10,100,1000)
      --loss PERCENT   datagrams that get lost (10)
      --slow N         so many nodes get little processor time for a minute; only the
                       messages and who was wrongly taken for down are shown then (0)
      --plain          without Lifeguard
      --seed N         of the run (1)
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
          throw Problem(text: "there is no option \(flag)")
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
      SimulationCommand.say(error.text + "\n" + usage)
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
