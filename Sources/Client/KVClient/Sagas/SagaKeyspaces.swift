internal import KVBase
internal import KVCommand
internal import KVLoop
internal import KVSaga
internal import KVWire

/// The part of the cluster map that a saga's plan depends on.
struct SagaKeyspaces: Sendable {
  private let keyspaces: [KeyspaceDescriptor]
  let partitions: Int

  init(_ keyspaces: [KeyspaceDescriptor], partitions: Int) {
    self.keyspaces = keyspaces
    self.partitions = max(1, partitions)
  }

  func plan(_ definition: SagaDefinition, inputs: [String: String]) throws(KVError) -> SagaPlan {
    do throws(SagaProblem) {
      return try definition.plan(
        inputs: inputs, createdMilliseconds: SystemClock.wallMilliseconds()
      ) { name in keyspaces.first { $0.name == name } }
    } catch {
      throw KVError(.rejected, .invalidArgument, "\(error)")
    }
  }

  func partition(of step: SagaOperation) -> PartitionID? {
    keyspaces.first { $0.id == step.keyspace }?.partition(of: step.key, partitions: partitions)
  }
}
