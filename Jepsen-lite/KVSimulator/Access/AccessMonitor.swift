import KVBase
import KVCommand
internal import KVNodeContract
import KVNodeCore
import KVState
import KVWire

/// Connects a node to the simulated credentials and to `AccessChecks`.
struct AccessMonitor {
  private let node: SimulatedNode
  private var world: World { node.world }

  /// Returns `nil` unless the run has access control.
  init?(_ node: SimulatedNode) {
    guard node.world.options.profile.controlsAccess else { return nil }
    self.node = node
  }

  /// Reads the table from the node's state store, not from the core that enforces it.
  func observeTable() {
    let table = node.state.machines.status(of: .meta)?.meta?.access ?? AccessTable()
    world.observer.access.observe(table, on: node.index, at: world.time)
  }

  /// Observes an input of the core. If it starts a connection, returns the input that must follow.
  func willDeliver(_ input: NodeInput) -> NodeInput? {
    switch input {
    case .accepted(let connection, _), .opened(let connection):
      guard let other = world.transports.otherSide(of: connection, at: node.index) else { break }
      let channel = SimulatedCredentials.channel(to: other, world.options.profile)
      world.observer.access.secured(connection, channel.subject)
      return .secured(connection, channel)
    case .frame(let connection, let frame) where frame.type != .peer:
      observeTable()
      world.observer.access.received(frame, on: connection, at: world.time)
    default: break
    }
    return nil
  }

  func willSend(_ reply: Reply, to caller: Caller) {
    observeTable()
    report(world.observer.access.problem(with: reply, to: caller, from: node.index))
  }

  func didApply(_ entries: [LogEntry], _ result: ApplyResult) {
    for entry in entries {
      report(world.observer.access.problem(applying: entry, group: result.group))
    }
    for saga in result.sagas?.records ?? [] { report(AccessChecks.problem(with: saga)) }
  }

  private func report(_ problem: String?) {
    if let problem { world.violate(.access, problem) }
  }
}
