internal import KVBase
package import KVClient
package import KVClientCore
internal import KVCommand
package import KVWire

extension ClusterStatus {
  /// Requests the status report of every member concurrently. The rows are sorted by node ID.
  package static func rows(
    _ view: ClusterView, _ client: Client, _ options: CallOptions
  ) async -> [Row] {
    await withTaskGroup(of: Row.self) { group in
      for node in view.map.members {
        group.addTask {
          let outcome = await client.perform(.status(node.node), options)
          guard case .status(let report) = outcome else {
            return Row(node: node, report: nil, problem: KVError(outcome).message)
          }
          return Row(node: node, report: report)
        }
      }
      var rows: [Row] = []
      for await row in group { rows.append(row) }
      return rows.sorted { $0.node.node < $1.node.node }
    }
  }
}
