package import KVBase

/// A server span with its children, which the exporter queues and drops together.
package struct Span: Sendable {
  package enum Value: Sendable {
    case text(String)
    case integer(Int64)
  }

  package typealias Attributes = [(key: String, value: Value)]

  package var name: String
  package var time: ClosedRange<Instant>
  package var trace: (high: UInt64, low: UInt64)
  /// The ID of the caller's span, or `nil` for the root of a trace.
  package var parent: UInt64?
  package var attributes: Attributes = []
  package var isError = false
  package var children: [(name: String, time: ClosedRange<Instant>)] = []

  package init(
    name: String, time: ClosedRange<Instant>, trace: (high: UInt64, low: UInt64), parent: UInt64?
  ) {
    self.name = name
    self.time = time
    self.trace = trace
    self.parent = parent
  }

  /// The number of spans, including the children.
  var count: UInt64 { UInt64(1 + children.count) }
}
