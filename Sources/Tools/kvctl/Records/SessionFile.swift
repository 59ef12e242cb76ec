internal import KVBase
internal import KVClientCore
internal import KVCommandLine

/// A file that stores a session token between runs of `kvctl`, which may overlap.
struct SessionFile: Sendable {
  let path: String

  /// Reads the session token. Returns an empty session if the file is missing or empty.
  func read() throws(UsageError) -> SessionMemory {
    guard Console.isFile(path) else { return SessionMemory() }
    let text = try Console.readText(path).filter { !$0.isWhitespace }
    guard !text.isEmpty else { return SessionMemory() }
    guard let bytes = Encodings.bytes(base64: text),
      let memory = try? SessionMemory(decoding: Bytes(bytes))
    else {
      throw UsageError("\(path) is not a valid session file; remove it or choose another file")
    }
    return memory
  }

  /// Applies `change` to the file's current token. The lock keeps parallel commands from discarding
  /// each other's changes. Readers need no lock, because the file is replaced atomically.
  func update(_ change: (inout SessionMemory) -> Void) throws {
    guard path != "-" else { return try replace(change) }
    try FileLock.withLock(on: path) { try replace(change) }
  }

  private func replace(_ change: (inout SessionMemory) -> Void) throws {
    var memory = try read()
    change(&memory)
    var file = try FileWriter(path: path)
    try file.write(line: Array(Encodings.base64(memory.encoded.array).utf8))
    try file.commit()
  }
}
