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

  private static let encodings = ["", "\u{FEFF}"].flatMap { mark in
    [Array((mark + sample).utf8)] + [true, false].map { utf16(mark + sample, isBigEndian: $0) }
  }

  @Test(arguments: encodings, [1, 2, 3, 100])
  func everyEncodingGivesTheSameTextInChunksOfAnySize(_ file: [UInt8], _ size: Int) throws {
    var decoder = TextDecoder()
    var bytes: [UInt8] = []
    for start in stride(from: 0, to: file.count, by: size) {
      bytes += try decoder.decode(Array(file[start...].prefix(size)), isLast: false)
    }
    bytes += try decoder.decode([], isLast: true)
    #expect(bytes == Array(Self.sample.utf8))
  }

  @Test func everyLineEndingBecomesALineFeed() throws {
    #expect(try TextDecoder.text(of: Array("a\r\nb\rc\n\r\nd".utf8)) == "a\nb\nc\n\nd")
  }

  @Test(
    arguments: [
      [0x61, 10, 0xF6, 10], [0xFF, 0xFE, 0x61, 0, 10, 0, 0, 0xD8, 0x61, 0],
      [0xFF, 0xFE, 0x61, 0, 10, 0, 0x61],
    ] as [[UInt8]])
  func invalidTextIsRefusedWithItsLine(_ file: [UInt8]) {
    #expect(throws: TextError("line 2 is not valid UTF-8; save the file as UTF-8")) {
      try TextDecoder.text(of: file)
    }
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
