internal import KVBase

/// The request headers that the server uses. All others only count against the size limit.
struct CallHeaders {
  private(set) var path = ""
  private(set) var token: Bytes?
  private(set) var requiresLeader = false
  private(set) var timeout: TimeAmount?
  private(set) var hasMalformedTimeout = false
  private(set) var isPost = false
  private(set) var isGRPC = false
  private(set) var bytes = 0

  mutating func add(name: UnsafeRawBufferPointer, value whole: UnsafeRawBufferPointer) {
    bytes += name.count + whole.count + 32
    let value = unsafe UnsafeRawBufferPointer(rebasing: whole.prefix(GRPCLimits.valueBytes))
    // A string of up to 15 bytes needs no allocation.
    switch unsafe String(decoding: name.prefix(15), as: UTF8.self) {
    case ":path": path = unsafe String(decoding: value, as: UTF8.self)
    case ":method": isPost = unsafe value.elementsEqual("POST".utf8)
    case "content-type": isGRPC = unsafe Self.isProtobufOverGRPC(value)
    case "hasleader": requiresLeader = unsafe value.elementsEqual("true".utf8)
    case "token": token = Bytes(unsafe Array(value))
    case "authorization" where token == nil:
      let text = unsafe String(decoding: value, as: UTF8.self)
      token = Bytes(text.prefix(7).lowercased() == "bearer " ? String(text.dropFirst(7)) : text)
    case "grpc-timeout":
      timeout = unsafe Self.timeout(value)
      hasMalformedTimeout = timeout == nil
    default: break
    }
  }

  /// gRPC-Web and other codecs, such as `+json`, have types with the same beginning.
  private static func isProtobufOverGRPC(_ value: UnsafeRawBufferPointer) -> Bool {
    if unsafe value.elementsEqual("application/grpc".utf8) { return true }
    let type = unsafe String(decoding: value, as: UTF8.self).prefix { $0 != ";" && $0 != " " }
    return ["application/grpc", "application/grpc+proto"].contains(type.lowercased())
  }

  /// Parses up to eight digits and a unit.
  private static func timeout(_ text: UnsafeRawBufferPointer) -> TimeAmount? {
    guard text.count <= 9, let unit = unsafe text.last,
      let count = UInt64(unsafe String(decoding: text.dropLast(), as: UTF8.self))
    else { return nil }
    return switch Unicode.Scalar(unit) {
    case "n": TimeAmount(nanoseconds: count)
    case "u": .microseconds(count)
    case "m": .milliseconds(count)
    case "S": .seconds(count)
    case "M": .seconds(60 * count)
    // More hours would overflow a time in nanoseconds.
    case "H": .seconds(3600 * min(count, 1_000_000))
    default: nil
    }
  }
}
