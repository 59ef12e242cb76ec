package import KVBase
package import KVSaga

/// The saga changes caused by a group's entries. The group's leader acts on them.
package struct SagaUpdates: Sendable {
  /// Whether `records` includes every unfinished saga. A new leader starts from such a full list.
  package var isFullState = false
  /// The sagas coordinated by this group that changed, ended or were parked.
  package var records: [SagaRecord] = []
  /// The queues that have changed, or all queues if `isFullState`.
  package var queues: [QueueHead] = []
  /// Responses to send to the coordinator partitions of sagas that use keys in this group.
  package var responses: [SagaResponse] = []
  /// The group itself, if it has executed a message of its own and applied the response directly.
  package var ownCoordinator: GroupID?
  /// Coordinator partitions for whose sagas this group still stores steps; `nil` if unchanged.
  package var trackedCoordinators: [GroupID]?
  /// Participant groups that have asked which of this group's sagas have ended.
  package var reminders: [GroupID] = []
  /// Coordinator partitions that have answered this group's query about which sagas have ended.
  package var respondedCoordinators: [GroupID] = []
  /// See `GroupProgress.versionBase`. Watermarks must add it to the applied index.
  package var versionBase: UInt64 = 0

  package init() {}

  var isEmpty: Bool {
    !isFullState && records.isEmpty && responses.isEmpty && trackedCoordinators == nil
      && queues.isEmpty && reminders.isEmpty && ownCoordinator == nil
      && respondedCoordinators.isEmpty
  }
}
