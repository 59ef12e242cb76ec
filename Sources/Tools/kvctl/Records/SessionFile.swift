internal import KVBase
internal import KVClientCore
internal import KVCommandLine

/// A file that stores a session token between runs of `kvctl`.
struct SessionFile: Sendable {
  let path: String

  /// Reads the session token. Returns an empty session if the file does not exist.
  func read() throws(UsageError) -> SessionMemory {
    guard Console.isFile(path) else { return SessionMemory() }
    let text = try Console.readText(path).filter { !$0.isWhitespace }
    guard let bytes = Encodings.bytes(base64: text),
      let memory = try? SessionMemory(decoding: Bytes(bytes))
    else {
      throw UsageError("\(path) is not a valid session file; remove it or choose another file")
    }
    return memory
  }

  func update(_ change: (inout SessionMemory) -> Void) throws {
    var memory = try read()
    change(&memory)
    var file = try FileWriter(path: path)
    try file.write(line: Array(Encodings.base64(memory.encoded.array).utf8))
    try file.commit()
  }
}
