internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVNodeContract

/// Describes why a node cannot serve requests, at startup or later. The description appears in the
/// log, in `status` and `health`, and in errors to rejected clients. It is logged after a short
/// delay, and again only if it changes.
struct StartupMonitor: Sendable {
  /// Delay before the reason is logged. Nodes that start together connect within this time, so
  /// shorter waits are not logged.
  private static let logDelay = TimeAmount.seconds(1)
  /// The remedy for a lost majority is logged only after this time, which outlasts a restart.
  private static let adviceDelay = TimeAmount.seconds(30)

  /// The reason why the node cannot serve, or empty if there is none.
  private(set) var text = ""
  /// Whether `text` may be outdated, so that `update` must be called.
  private(set) var isStale = true
  private var lacksMajority = false
  private var logged = ""
  private var logAt: Instant?
  private var adviseAt: Instant?
  private var problems = PeerProblems()

  mutating func mayHaveChanged() { isStale = true }

  /// Recomputes `text` and returns true if it changed. `unreachable` lists the peers without a
  /// link.
  mutating func update(
    _ bootstrap: BootstrapProtocol, _ map: ClusterMap, unreachable: [NodeID], now: Instant
  ) -> Bool {
    isStale = false
    let lackedMajority = lacksMajority
    lacksMajority =
      bootstrap.isAdmitted && map.isBootstrapped && !map.hasMajority(without: unreachable)
    if lacksMajority != lackedMajority { adviseAt = lacksMajority ? now + Self.adviceDelay : nil }
    let new = waitReason(bootstrap, map, unreachable: unreachable)
    guard new != text else { return false }
    text = new
    if logAt == nil { logAt = now + Self.logDelay }
    return true
  }

  private func waitReason(
    _ bootstrap: BootstrapProtocol, _ map: ClusterMap, unreachable: [NodeID]
  ) -> String {
    let reason: String
    if !bootstrap.isAdmitted {
      reason = bootstrap.admissionRule
    } else if !map.isBootstrapped, unreachable.isEmpty {
      reason = "the cluster is bootstrapping"
    } else if !map.isBootstrapped {
      reason = "waiting for a majority of the nodes to bootstrap the cluster"
    } else if map.awaitsRaise {
      reason =
        "waiting for cluster version \(map.version) to rise to \(ClusterVersion.oldestServed), "
        + "which needs a majority of the meta group's voters; if nodes of release 0.6.0 keep it "
        + "from rising, upgrade them too"
    } else if lacksMajority {
      reason = "waiting for a majority of the nodes to become reachable"
    } else {
      return ""
    }
    return unreachable.isEmpty
      ? reason : "\(reason); no connection to these nodes: \(problems.describe(unreachable))"
  }

  /// Records why the link to `node` ended. Returns a warning to log, or `nil` for a network
  /// failure, a deliberate hang-up or a repeated cause.
  mutating func ended(
    _ end: LinkEnd, _ node: NodeID, at address: String, because: String?
  ) -> String? {
    problems.ended(end, node, at: address, because: because)
  }

  /// Forgets why `node` was unreachable, because it is now connected or has left the cluster.
  mutating func clear(_ node: NodeID) { problems.clear(node) }

  mutating func tick(now: Instant, _ outputs: inout NodeOutputs) {
    if let due = adviseAt, now >= due {
      adviseAt = nil
      let warning = "no majority for \(Self.adviceDelay). \(DirectoryAdvice.lostMajority)"
      outputs.events.append(.note(.warning, warning))
    }
    guard let due = logAt, now >= due else { return }
    logAt = nil
    guard text != logged else { return }
    logged = text
    outputs.events.append(.note(.info, text.isEmpty ? "no longer waiting for other nodes" : text))
  }
}
