package import KVBase

/// A maintenance task for every cp replica. `WorkerInput` describes each.
package enum ReplicaDuty: Sendable {
  /// The node refuses connections.
  case nodeUnreachable(NodeID)
  case checkProgress(grace: TimeAmount)
  case stepDown, transferLeadership, shedLeadership
}
