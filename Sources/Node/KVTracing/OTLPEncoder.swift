internal import KVBase

/// Encodes an `ExportTraceServiceRequest`. The field numbers are those of the package
/// `opentelemetry.proto.trace.v1` and of the packages that it imports.
struct OTLPEncoder {
  private let resource: Span.Attributes
  /// Draws the span IDs.
  private var random: SeededRandom

  init(resource: Span.Attributes, seed: UInt64) {
    self.resource = resource
    random = SeededRandom(seed: seed)
  }

  /// `wallOffset` converts an `Instant` to nanoseconds since 1970 by wrapping addition.
  mutating func encode(_ spans: [Span], wallOffset: UInt64) -> [UInt8] {
    var request = ProtoWriter()
    request.message(1) { resourceSpans in
      resourceSpans.message(1) { $0.attributes(1, resource) }
      resourceSpans.message(2) { scope in
        scope.message(1) { $0.write(1, Bytes("kvnode")) }
        for span in spans { append(span, to: &scope, wallOffset) }
      }
    }
    return request.bytes
  }

  private mutating func append(_ span: Span, to scope: inout ProtoWriter, _ wallOffset: UInt64) {
    let id = nextID()
    scope.message(2) {
      $0.identify(span.trace, id, parent: span.parent)
      $0.describe(span.name, kind: 2, span.time, wallOffset)  // SPAN_KIND_SERVER
      $0.attributes(9, span.attributes)
      if span.isError { $0.message(15) { $0.write(3, 2) } }  // STATUS_CODE_ERROR
    }
    for child in span.children {
      let childID = nextID()
      scope.message(2) {
        $0.identify(span.trace, childID, parent: id)
        $0.describe(child.name, kind: 1, child.time, wallOffset)  // SPAN_KIND_INTERNAL
      }
    }
  }

  private mutating func nextID() -> UInt64 { max(1, random.next()) }
}

extension ProtoWriter {
  fileprivate mutating func attributes(_ field: Int, _ attributes: Span.Attributes) {
    for (key, value) in attributes {
      message(field) {
        $0.write(1, Bytes(key))
        $0.message(2) {
          switch value {
          case .text(let text): $0.write(1, Bytes(text))
          case .integer(let number): $0.write(3, UInt64(bitPattern: number))
          }
        }
      }
    }
  }

  fileprivate mutating func identify(
    _ trace: (high: UInt64, low: UInt64), _ id: UInt64, parent: UInt64?
  ) {
    identifier(1, [trace.high, trace.low])
    identifier(2, [id])
    if let parent { identifier(4, [parent]) }
  }

  fileprivate mutating func describe(
    _ name: String, kind: UInt64, _ time: ClosedRange<Instant>, _ wallOffset: UInt64
  ) {
    write(5, Bytes(name))
    write(6, kind)
    write(7, fixed64: time.lowerBound.nanoseconds &+ wallOffset)
    write(8, fixed64: time.upperBound.nanoseconds &+ wallOffset)
  }

  private mutating func identifier(_ field: Int, _ words: [UInt64]) {
    var identifier = ByteWriter(capacity: 8 * words.count)
    for word in words { identifier.append(word) }
    write(field, identifier.take())
  }
}
