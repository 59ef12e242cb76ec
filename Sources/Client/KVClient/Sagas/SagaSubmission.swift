/// The progress of a request that starts a saga.
package struct SagaSubmission: Hashable, Sendable {
  package var id: String
  /// Whether a saga already had the ID, or `nil` until the cluster has answered that. For an ID
  /// that the caller chose, it is also `true` if the client resent a request that had taken effect.
  package var existed: Bool?

  package init(id: String, existed: Bool? = nil) {
    self.id = id
    self.existed = existed
  }
}
