import KVBase

/// A fault that was injected: its target nodes, why they were chosen, and the evidence of its
/// effect.
package struct InjectedFault: Hashable, Sendable, CustomStringConvertible {
  package var kind: FaultKind
  package var startNanoseconds: UInt64
  /// Target nodes, numbered from 0. Empty if the fault targeted no particular node.
  package var victims: [Int]
  package var reason: String
  package var evidence: String
  package var tookEffect: Bool

  package var description: String {
    let names = victims.map { "n\($0 + 1)" }.joined(separator: ", ")
    return "\(Trace.stamp(startNanoseconds)) \(kind.rawValue) on "
      + (names.isEmpty ? "no particular node" : names) + " (\(reason)): "
      + (tookEffect ? "" : "NO EFFECT: ") + evidence
  }
}

/// The state of an active fault, needed to end it and to determine whether it took effect.
struct ActiveFault {
  var startNanoseconds: UInt64 = 0
  /// The target nodes. `reason` explains why they were chosen.
  var victims: [Int] = []
  var reason = "chosen at random"
  /// Nodes to restart or resume when the fault ends.
  var nodes: [Int] = []
  var blocked: [(from: Int, to: Int)] = []
  /// The links that a network partition or a `slowLinks` fault has affected.
  var links: [(from: Int, to: Int)] = []
  /// The processes that the fault stops. Each is identified by its node and start number, so that a
  /// process that has restarted since still counts as stopped.
  var ended: [SimulatedNode.Life] = []
  /// Number of connections that the fault broke or made half-open.
  var connections = 0
  /// The value of the fault's effect counter, such as frames held back or slow syncs, when the
  /// fault started.
  var before: UInt64 = 0
  var tookEffect = false
}
