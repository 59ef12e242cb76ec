import Foundation
import Testing

/// A text file, with its path from the root of the repository. The rules work on bytes, which are
/// much faster than characters in a debug build.
struct SourceFile: Sendable {
  let path: String
  let name: String
  /// The file's module: `Sources/GROUP/MODULE`, `Tests/GROUP/MODULE` or `Jepsen-lite/MODULE`.
  let module: String
  let bytes: [UInt8]
  /// The bytes with comments and the contents of strings replaced by spaces. The length equals that
  /// of `bytes`.
  let code: [UInt8]
  /// The offset at which each line starts.
  private let lineStarts: [Int]

  init(path: String, text: String) { self.init(path: path, bytes: Array(text.utf8)) }

  init(path: String, bytes: [UInt8]) {
    self.path = path
    let parts = path.split(separator: "/")
    let depth = parts.first == "Jepsen-lite" ? 1 : 2
    name = String(parts.last ?? "")
    module = parts.count > depth + 1 ? String(parts[depth]) : ""
    self.bytes = bytes
    code = path.hasSuffix(".swift") ? CodeOnly.blanked(bytes) : bytes
    var starts = [0]
    for at in bytes.offsets(of: "\n") { starts.append(at + 1) }
    lineStarts = starts
  }

  var isSwift: Bool { path.hasSuffix(".swift") }
  var isPage: Bool { path.hasSuffix(".md") }
  var isSource: Bool { isSwift && (path.hasPrefix("Sources/") || path.hasPrefix("Jepsen-lite/")) }

  var definesCModule: Bool { name.hasSuffix(".c") || name == "module.modulemap" }

  /// The number of lines, including the empty line after a final newline.
  var lineCount: Int { lineStarts.count }

  /// Returns the line that contains the byte at `offset`.
  func line(at offset: Int) -> Int {
    var low = 0
    var high = lineStarts.count
    while high - low > 1 {
      let middle = (low + high) / 2
      if lineStarts[middle] <= offset { low = middle } else { high = middle }
    }
    return low
  }

  /// The bytes of a line, without its newline.
  func range(ofLine number: Int) -> Range<Int> {
    let end = number + 1 < lineStarts.count ? lineStarts[number + 1] - 1 : bytes.count
    return lineStarts[number]..<end
  }

  func text(ofLine number: Int) -> String {
    String(decoding: bytes[range(ofLine: number)], as: UTF8.self)
  }

  func code(ofLine number: Int) -> String {
    String(decoding: code[range(ofLine: number)], as: UTF8.self)
  }

  /// The lines of a Markdown page that are outside its code blocks.
  var proseLines: [(number: Int, text: String)] {
    var isCode = false
    return (0..<lineCount).map { ($0, text(ofLine: $0)) }.filter { _, text in
      if text.drop(while: { $0 == " " }).hasPrefix("```") { isCode.toggle() }
      return !isCode
    }
  }

  func finding(_ line: Int, _ message: String) -> Finding {
    Finding(path: path, line: line + 1, message: message)
  }
}

extension [UInt8] {
  /// Returns the offsets of the non-overlapping occurrences of `word`. It uses `strstr`, which is
  /// fast even in a debug build, so the text must not contain a zero byte.
  func offsets(of word: String) -> [Int] {
    unsafe (self + [0]).withUnsafeBytes { bytes in
      unsafe word.withCString { wanted in
        guard let base = bytes.baseAddress else { return [] }
        let text = unsafe base.assumingMemoryBound(to: CChar.self)
        var found: [Int] = []
        var at = 0
        while let hit = unsafe strstr(text + at, wanted) {
          let offset = unsafe text.distance(to: hit)
          found.append(offset)
          at = offset + word.utf8.count
        }
        return found
      }
    }
  }
}

/// A violation of a rule, with its location and its remedy.
struct Finding: Hashable, CustomStringConvertible {
  var path: String
  var line: Int
  var message: String

  var description: String { "\(path):\(line): \(message)" }
}

enum Repository {
  /// The folder that contains `Package.swift`, derived from this file's path at compile time.
  static let root: URL = URL(filePath: #filePath).resolvingSymlinksInPath()
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent()

  /// The repository's text files. Each file is read once.
  static let files: [SourceFile] = {
    var found = ["examples/README.md"]
    for folder in ["Sources", "Tests", "Jepsen-lite", "deploy", "docs", ".ci"] {
      let base = root.appending(path: folder).path
      for path in FileManager.default.enumerator(atPath: base)?.compactMap({ $0 as? String }) ?? []
      {
        found.append("\(folder)/\(path)")
      }
    }
    for path in (try? FileManager.default.contentsOfDirectory(atPath: root.path)) ?? []
    where path.hasSuffix(".md") || path == "Package.swift" {
      found.append(path)
    }
    return found.sorted().compactMap { path in
      guard !path.split(separator: "/").contains(where: { $0.hasPrefix(".build") }) else {
        return nil
      }
      let url = root.appending(path: path)
      guard let bytes = try? Data(contentsOf: url), String(validating: bytes, as: UTF8.self) != nil
      else { return nil }
      return SourceFile(path: path, bytes: Array(bytes))
    }
  }()

  static let index = CodeIndex(files)

  /// The files that a rule applies to. The test fails if there are none, because a rule whose files
  /// have moved would otherwise pass without checking anything.
  static func files(
    sourceLocation: SourceLocation = #_sourceLocation, where applies: (SourceFile) -> Bool
  ) throws -> [SourceFile] {
    let matching = files.filter(applies)
    try #require(!matching.isEmpty, "the rule matches no file", sourceLocation: sourceLocation)
    return matching
  }
}
