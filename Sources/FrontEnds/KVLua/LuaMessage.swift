internal import CLuaSandbox
internal import KVBase
internal import KVRESP
internal import KVRedisCommands

/// A message from a Lua process, in the format of `CLuaSandbox.h`. A script may have taken over
/// the process, so the message is untrusted.
enum LuaMessage {
  case call([Bytes], isRESP3: Bool)
  case digest(Bytes)
  case end(ScriptOutcome)

  /// `isRESP3` is the client's protocol.
  init(_ bytes: Bytes, isRESP3: Bool) throws(LuaFailure) {
    var decoder = Decoder(reader: ByteReader(bytes), isRESP3: isRESP3)
    do {
      self = try decoder.message()
      try decoder.reader.finish()
    } catch {
      if case .tooLong = error { throw .messageSize }
      throw LuaFailure("the Lua process sent an invalid message (\(error))")
    }
  }
}

private struct Decoder {
  var reader: ByteReader
  let isRESP3: Bool
  /// A decoded element can be far larger than its encoding.
  var remainingElements = 1 << 22

  mutating func message() throws(WireError) -> LuaMessage {
    switch kv_lua_message(UInt32(try reader.read(UInt8.self))) {
    case KV_LUA_CALL:
      let isRESP3 = try reader.readBool()
      return .call(try list { decoder throws(WireError) in try decoder.bytes() }, isRESP3: isRESP3)
    case KV_LUA_DIGEST: return .digest(try bytes())
    case KV_LUA_RESULT: return .end(.reply(try value(depth: 0)))
    case KV_LUA_INVALID_SOURCE: return .end(.invalidSource(message: try text()))
    default: throw .invalid("kind of message")
    }
  }

  private mutating func value(depth: Int) throws(WireError) -> RESPValue {
    guard depth <= KV_LUA_DEPTH else { throw .invalid("nesting of the result") }
    func element(_ decoder: inout Self) throws(WireError) -> RESPValue {
      try decoder.value(depth: depth + 1)
    }
    switch Unicode.Scalar(try reader.read(UInt8.self)) {
    case "_": return .null
    case "#": return .boolean(try reader.readBool())
    case ":": return .integer(try reader.read(Int64.self))
    case "$": return .bulk(try bytes())
    case ",": return .double(try bytes())
    case "+": return .simple(try text())
    case "-": return .error(try text())
    case "*": return .array(try list(element))
    case "~": return .set(try list(element))
    case "%":
      return .map(
        try list { decoder throws(WireError) in (try element(&decoder), try element(&decoder)) })
    case "(":
      let digits = try bytes().array.map { $0 == 10 || $0 == 13 ? 32 : $0 }
      return isRESP3 ? .encoded(Bytes("(".utf8 + digits + [13, 10])) : .bulk(Bytes(digits))
    case "=":
      let content = try bytes()
      guard content.count >= 4 else { throw .invalid("verbatim string") }
      guard isRESP3 else { return .bulk(content[4..<content.count]) }
      return .encoded(Bytes("=\(content.count)\r\n".utf8 + content.array + [13, 10]))
    default: throw .invalid("type of value")
    }
  }

  private mutating func list<Element>(
    _ element: (inout Self) throws(WireError) -> Element
  ) throws(WireError) -> [Element] {
    let count = try reader.readCount(limit: remainingElements, minimumSize: 1, what: "elements")
    remainingElements -= count
    return try (0..<count).map { _ throws(WireError) in try element(&self) }
  }

  private mutating func bytes() throws(WireError) -> Bytes {
    try reader.readSized(limit: .max, what: "string")
  }

  private mutating func text() throws(WireError) -> String {
    try bytes().string
  }
}
