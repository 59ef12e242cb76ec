internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// Validates a saga request, which is a put into the sagas keyspace with the saga's ID as the key.
enum SagaValidation {
  /// Returns the cluster version that the request needs, if it is not the oldest.
  static func check(
    _ id: Bytes, _ mutation: KeyMutation, _ map: ClusterMap,
    _ keyspaceProblem: (KeyspaceID) -> Failure?
  ) throws(Failure) -> ClusterVersion? {
    guard id.count <= Limits.sagaIDBytes else {
      throw Refusals.malformed("saga ID is too long: the limit is \(Limits.sagaIDBytes) bytes")
    }
    guard case .put(let put) = mutation, put.condition == .always else {
      throw Refusals.malformed("invalid saga request: it must be sent as an unconditional put")
    }
    let request: SagaRequest
    do throws(WireError) {
      request = try SagaRequest(decoding: put.value)
    } catch {
      throw Refusals.malformed("cannot decode the saga request: \(error)")
    }
    if case .start(let plan) = request, let failure = problem(with: plan, map, keyspaceProblem) {
      throw failure
    }
    return request.needsStages || SagaRequest.split(put.value).user != nil ? .sixth : nil
  }

  private static func problem(
    with plan: SagaPlan, _ map: ClusterMap, _ keyspaceProblem: (KeyspaceID) -> Failure?
  ) -> Failure? {
    for step in plan.steps {
      // A step in the sagas keyspace could overwrite saga records, which a node must be able to
      // decode when it starts.
      guard step.keyspace != .sagas else {
        return Refusals.malformed("saga steps cannot use the internal keyspace that stores sagas")
      }
      if let failure = keyspaceProblem(step.keyspace) { return failure }
      if step.outside != nil { continue }
      let keyspace = map.keyspace(step.keyspace)
      guard (keyspace?.mode == .ap) == step.isAP else {
        return Refusals.wrongMode(
          "keyspace mode mismatch: a saga step is marked as cp but uses an ap keyspace, or "
            + "vice versa")
      }
      if keyspace?.hasHistory == true {
        return Refusals.wrongMode("saga steps cannot use a history keyspace: use a transaction")
      }
      if keyspace?.isMergeable == true {
        return Refusals.wrongMode("saga steps cannot use a counter or a set keyspace")
      }
      guard (keyspace?.keepsSiblings == true) == (step.context != nil) else {
        return Refusals.wrongMode(
          "a saga step needs a context if its keyspace keeps siblings, and otherwise must have none"
        )
      }
      if let context: Bytes = step.context,
        (try? VersionContext(decoding: context, for: KeyName(step.keyspace, step.key))) == nil
      {
        return Refusals.malformed(
          "invalid context in step '\(step.name)': it was not returned by a read of this key")
      }
    }
    return plan.problem.map { Refusals.malformed("step \($0.step + 1) \($0.text)") }
  }
}
