internal import KVBase
internal import KVNodeContract

/// A request that the `RequestQueue` will not start. It holds no reference, so it is cheap to copy.
struct RefusedRequest {
  let caller: Caller
  let operation: RequestArrival.Operation
  let isExpired: Bool
  let cost: Int

  init(_ request: borrowing WaitingRequest, now: Instant) {
    caller = request.caller
    operation = request.operation
    isExpired = now - request.arrival >= request.timeout
    cost = request.cost
  }
}
