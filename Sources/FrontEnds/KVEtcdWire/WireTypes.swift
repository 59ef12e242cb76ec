package import KVBase
internal import KVCommand

/// Refuses a request in which a known field has the wrong wire type, as etcd does. Ignoring such a
/// field would change the request: a put could lose its lease, or a transaction its comparison.
package struct WireTypes {
  /// `OperationDecoder` refuses deeper requests. Each level of a transaction has two messages.
  private static var maximumDepth: Int { 2 * HistoryLimits.depth + 2 }

  private let outermost: Schema

  package static func check(_ request: Bytes, of method: EtcdMethod) throws(EtcdError) {
    // Only the health service is missing from the gateway.
    let schema = method.gateway?.request ?? ["service": .text]
    try Self(outermost: schema).check(request, as: schema, depth: 0)
  }

  private func check(_ message: Bytes, as schema: Schema, depth: Int) throws(EtcdError) {
    guard depth <= Self.maximumDepth else { return }
    var reader = ProtoReader(message)
    while true {
      let next: (number: Int, value: ProtoReader.Value)?
      do { next = try reader.next() } catch { throw .malformed(error) }
      guard let (number, value) = next else { return }
      guard let at = schema.fields.firstIndex(where: { $0.number == number }) else { continue }
      guard try fits(value, schema.fields[at].kind, in: message, depth: depth) else {
        throw .malformed(
          "proto: wrong wireType = \(value.wireType) for field \(schema.fields[at].name)")
      }
    }
  }

  private func fits(_ value: ProtoReader.Value, _ kind: Schema.Kind, in message: Bytes, depth: Int)
    throws(EtcdError) -> Bool
  {
    switch (kind, value) {
    case (.signed, .integer), (.unsigned, .integer), (.flag, .integer), (.named, .integer),
      (.bytes, .bytes), (.text, .bytes):
      break
    case (.message(let nested), .bytes(let range)):
      try check(message[range], as: nested, depth: depth + 1)
    case (.outermost, .bytes(let range)): try check(message[range], as: outermost, depth: depth + 1)
    // A list of enum values may be packed.
    case (.list(.named), .bytes(let range)):
      var packed = ProtoReader(message[range])
      do { while !packed.isAtEnd { _ = try packed.varint() } } catch { throw .malformed(error) }
    case (.list(let element), _): return try fits(value, element, in: message, depth: depth)
    default: return false
    }
    return true
  }
}
