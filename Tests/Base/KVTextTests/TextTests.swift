import KVBase
import KVText
import Testing

@Suite struct TextTests {
  private static let sample = "a = Möller 🙂\nb = 2\n"

  private static func utf16(_ text: String, isBigEndian: Bool) -> [UInt8] {
    text.utf16.flatMap { unit in
      let bytes = [UInt8(unit & 255), UInt8(unit >> 8)]
      return isBigEndian ? bytes.reversed() : bytes
    }
  }

  private func decode(_ file: [UInt8], _ encoding: String? = nil, chunk: Int = .max) throws
    -> [UInt8]
  {
    var decoder = try TextDecoder(encoding: encoding)
    var bytes: [UInt8] = []
    var rest = file[...]
    while !rest.isEmpty {
      bytes += try decoder.decode(Array(rest.prefix(chunk)), isLast: false)
      rest = rest.dropFirst(chunk)
    }
    return try bytes + decoder.decode([], isLast: true)
  }

  /// Each line is a file with a mark, and a mark inside a line is text.
  @Test func joinedFilesGiveTheSameTextInEveryEncodingAndInAnyChunks() throws {
    var random = SeededRandom(seed: 1)
    let pieces: [String] = ["a", "ö", "🙂", "，", "x\u{FEFF}"]
    for round in 0..<200 {
      let lines: [String] = (0...random.below(3)).map { _ in
        (0..<random.below(4)).map { _ in pieces[Int(random.below(5))] }.joined() + "\n"
      }
      let marked: String = lines.map { "\u{FEFF}" + $0 }.joined()
      let files = [Array(marked.utf8)] + [true, false].map { Self.utf16(marked, isBigEndian: $0) }
      for file in files {
        let text = try decode(file, "latin1", chunk: 1 + Int(random.below(9)))
        #expect(text == Array(lines.joined().utf8), "round \(round)")
      }
    }
  }

  @Test func textWithoutAMarkNeedsTheNameOfItsEncoding() throws {
    let file = Self.utf16(Self.sample, isBigEndian: false)
    #expect(try decode(file, "UTF-16LE", chunk: 3) == Array(Self.sample.utf8))
    #expect("\(try #require(throws: TextError.self) { try decode(file) })".contains("--encoding"))
    #expect(throws: TextError.self) { try TextDecoder.text(of: file) }
    let euros = [UInt8](repeating: 0x80, count: 20_000)
    #expect(try decode(euros, "windows-1252") == Array(String(repeating: "€", count: 20_000).utf8))
    // This encoding holds the last letter back.
    #expect(try decode(Array("ab".utf8), "windows-1258") == Array("ab".utf8))
    for name in ["", "unknown"] { #expect(throws: TextError.self) { try decode([], name) } }
  }

  @Test(arguments: [1, 3, 5_000]) func theTextContinuesAfterAnInvalidCharacter(chunk: Int) throws {
    let start = String(repeating: "🙂a", count: 500)
    let file = Self.utf16(start, isBigEndian: false) + [0, 0xD8, 0x62, 0]
    #expect(try decode(file, "UTF-16LE", chunk: chunk) == Array(start.utf8) + [0xFF, 0x62])
    #expect(try decode([0x61, 0x81, 0x62], "windows-1252", chunk: chunk) == [0x61, 0xFF, 0x62])
  }

  @Test func everyLineEndingBecomesALineFeed() throws {
    #expect(try TextDecoder.text(of: Array("a\r\nb\rc\n\r\nd".utf8)) == "a\nb\nc\n\nd")
  }

  @Test(
    arguments: [
      ([0x61, 10, 0xF6, 10], "line 2 is not valid UTF-8; save the file as UTF-8"),
      ([0xFF, 0xFE, 0x61, 0, 10, 0, 0, 0xD8, 0x61, 0], "line 2 is not valid"),
      ([0xFF, 0xFE, 0x61, 0, 10, 0, 0x61], "line 2 is not valid"),
    ] as [([UInt8], String)])
  func invalidTextIsRefusedWithItsPosition(_ file: [UInt8], _ message: String) {
    let error = #expect(throws: TextError.self) { try TextDecoder.text(of: file) }
    #expect(error?.description.contains(message) == true)
  }

  @Test(arguments: [
    ("a = b  # comment", "b"), ("a=b#c", "b#c"), ("a = \"b # c\" # d", "b # c"), ("a='b'", "b"),
    ("a = it's # it's", "it's"), ("a = “b c”", "b c"), ("a = # none", ""), ("\ta\t=\tb\t", "b"),
  ])
  func aValueLosesItsCommentAndQuotes(_ line: String, _ value: String) throws {
    let found = try #require(TextLine.all(in: "# first\n\n" + line).first)
    #expect(try found.assignment() == ("a", value))
    #expect(found.number == 3)
  }

  @Test(arguments: ["a = 'b", "a = \"b\" c", "a b"])
  func aMalformedAssignmentIsRefused(_ line: String) {
    #expect(throws: TextError.self) { try TextLine.all(in: line)[0].assignment() }
  }

  @Test func controlCharactersAndInvalidBytesAreEscaped() {
    let bytes = Array("ö\u{1B}[2J\n\u{9B}\u{202E}".utf8) + [0xF6, 0x61, 0xE2, 0x82]
    #expect(Escaping.printable(bytes) == #"ö\x1b[2J\n\u{9b}\u{202e}\xf6a\xe2\x82"#)
    #expect(Escaping.printable("a\n\tb\r".utf8, keepsLayout: true) == "a\n\tb\\r")
  }
}
