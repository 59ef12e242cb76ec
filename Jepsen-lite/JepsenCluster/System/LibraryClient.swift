package import KVClient

/// Access to kvstore's client library, for workloads whose operations are not a `Call`.
package struct LibraryClient: Sendable {
  package let client: Client
  package let keyspace: String
  /// Creates another client with the same endpoints and credentials. The caller must close it.
  package let connect: @Sendable () throws -> Client

  init(keyspace: String, connect: @escaping @Sendable () throws -> Client) throws {
    client = try connect()
    self.keyspace = keyspace
    self.connect = connect
  }
}

extension CallResult {
  /// A write that was applied at `version`.
  package init(version: UInt64) {
    self.init(.done)
    self.version = version
  }

  /// The result of a call that has thrown. Only a rejection proves that the call had no effect.
  package init(_ error: any Error) {
    let isRejected = (error as? KVError)?.outcome == .rejected
    self.init(isRejected ? .refused("\(error)") : .unknown("\(error)"))
  }
}

extension Saga {
  /// The saga's final result, or `nil` if the saga is still in progress.
  package var workflowEnd: WorkflowEnd? {
    switch state {
    case .completed: .completed
    case .compensated: .undone
    case .resolved: .resolved
    case .stuck: .stuck
    case .running, .compensating, .ending: nil
    }
  }
}
