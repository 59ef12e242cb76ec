package import KVBase
package import KVSaga

/// A saga entry waiting to be delivered to the log of a group, which may be the sending group.
package struct SagaOutboxEntry: Sendable {
  package enum Destination: Sendable {
    case group(GroupID)
    /// The group that owns the key.
    case key(KeyspaceID, Bytes)
  }

  package var destination: Destination
  package var entry: SagaEntry

  init(destination: Destination, entry: SagaEntry) {
    self.destination = destination
    self.entry = entry
  }

  /// Creates an entry addressed to the coordinator partition of the response's saga.
  package init(to response: SagaResponse) {
    self.init(destination: .group(response.run.coordinator), entry: .answer(response))
  }
}
