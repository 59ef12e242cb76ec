internal import KVText

/// Decodes one input of `jepsen-lite stage` and splits it into lines.
struct CommandSplitter: Sendable {
  typealias Line = Result<String, FaultSchedule.Problem>

  private static let maximumLineBytes = 1000

  /// Whether the input has a single encoding. Otherwise each chunk is decoded on its own, because
  /// several programs may write to the named pipe, and a terminal needs a response to every line.
  var isOneFile = true
  private var decoder = TextDecoder()
  private var line: [UInt8] = []

  /// Returns the lines that `chunk` completes. A CRLF line ending adds an empty line.
  mutating func lines(in chunk: [UInt8], isLast: Bool) -> [Line] {
    if !isOneFile { decoder = TextDecoder() }
    var found: [Line] = []
    do throws(TextError) {
      for byte in try decoder.decode(chunk, isLast: isLast || !isOneFile) {
        if byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") {
          found.append(takeLine())
        } else if line.count <= Self.maximumLineBytes {
          line.append(byte)
        }
      }
    } catch {
      return [.failure(.init(text: error.description))]
    }
    return isLast && !line.isEmpty ? found + [takeLine()] : found
  }

  private mutating func takeLine() -> Line {
    defer { line = [] }
    let command = line.prefix { $0 != UInt8(ascii: "#") }
    guard command.count <= Self.maximumLineBytes else {
      return .failure(.init(text: "the command is longer than \(Self.maximumLineBytes) bytes"))
    }
    guard let text = String(validating: command, as: UTF8.self) else {
      return .failure(.init(text: "the command is not valid UTF-8: \(Escaping.printable(command))"))
    }
    return .success(text)
  }
}
