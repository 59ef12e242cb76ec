package import KVBase
package import KVNodeContract
internal import KVWire

/// A client request in flight.
package struct TrackedRequest: Sendable {
  package let arrival: RequestArrival
  /// The end of the event loop iteration in which the request arrived.
  let admitted: Instant
  /// The position in the `StageClock` of the first log write after the arrival.
  let firstWrite: Int
  /// When the core released a cp read to the state store.
  var readReleased: Instant?
}

/// A request that has been replied to, or whose connection has closed.
package struct FinishedRequest: Sendable {
  package let request: TrackedRequest
  package let result: RequestResult
  package let end: Instant

  package var duration: TimeAmount { end - request.arrival.time }
}

extension RequestArrival {
  package var operationName: String { Self.name(of: operation) }
  package var levelName: String { Self.name(of: level) }

  static func name(of operation: Operation) -> String { RequestResult.label("\(operation)") }
  static func name(of level: Consistency?) -> String { level?.name ?? "none" }
}
