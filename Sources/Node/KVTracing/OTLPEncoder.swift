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
    var scope = Message()
    scope.message(1) { $0.bytes(1, Array("kvnode".utf8)) }
    for span in spans {
      let id = nextID()
      scope.message(2) {
        $0.identify(span.trace, id, parent: span.parent)
        $0.describe(span.name, kind: 2, span.time, wallOffset)  // SPAN_KIND_SERVER
        $0.attributes(9, span.attributes)
        if span.isError { $0.message(15) { $0.integer(3, 2) } }  // STATUS_CODE_ERROR
      }
      for child in span.children {
        let childID = nextID()
        scope.message(2) {
          $0.identify(span.trace, childID, parent: id)
          $0.describe(child.name, kind: 1, child.time, wallOffset)  // SPAN_KIND_INTERNAL
        }
      }
    }
    var request = Message()
    request.message(1) {
      $0.message(1) { $0.attributes(1, resource) }
      $0.bytes(2, scope.encoded)
    }
    return request.encoded
  }

  private mutating func nextID() -> UInt64 { max(1, random.next()) }
}

/// A message in the wire format of Protocol Buffers.
private struct Message {
  private var writer = ByteWriter()

  var encoded: [UInt8] { writer.bytes }

  mutating func integer(_ field: UInt64, _ value: UInt64) {
    varint(field << 3)
    varint(value)
  }

  mutating func bytes(_ field: UInt64, _ value: [UInt8]) {
    varint(field << 3 | 2)
    varint(UInt64(value.count))
    writer.append(raw: value)
  }

  mutating func message(_ field: UInt64, _ fill: (inout Message) -> Void) {
    var nested = Message()
    fill(&nested)
    bytes(field, nested.encoded)
  }

  mutating func attributes(_ field: UInt64, _ attributes: Span.Attributes) {
    for (key, value) in attributes {
      message(field) {
        $0.bytes(1, Array(key.utf8))
        $0.message(2) {
          switch value {
          case .text(let text): $0.bytes(1, Array(text.utf8))
          case .integer(let number): $0.integer(3, UInt64(bitPattern: number))
          }
        }
      }
    }
  }

  mutating func identify(_ trace: (high: UInt64, low: UInt64), _ id: UInt64, parent: UInt64?) {
    identifier(1, [trace.high, trace.low])
    identifier(2, [id])
    if let parent { identifier(4, [parent]) }
  }

  mutating func describe(
    _ name: String, kind: UInt64, _ time: ClosedRange<Instant>, _ wallOffset: UInt64
  ) {
    bytes(5, Array(name.utf8))
    integer(6, kind)
    fixed64(7, time.lowerBound.nanoseconds &+ wallOffset)
    fixed64(8, time.upperBound.nanoseconds &+ wallOffset)
  }

  private mutating func identifier(_ field: UInt64, _ words: [UInt64]) {
    varint(field << 3 | 2)
    varint(UInt64(words.count * 8))
    for word in words { writer.append(word) }
  }

  private mutating func fixed64(_ field: UInt64, _ value: UInt64) {
    varint(field << 3 | 1)
    // `ByteWriter` writes big-endian integers, and this field is little-endian.
    writer.append(value.byteSwapped)
  }

  private mutating func varint(_ value: UInt64) {
    var rest = value
    while rest >= 0x80 {
      writer.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    writer.append(UInt8(rest))
  }
}
