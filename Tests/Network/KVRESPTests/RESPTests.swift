import KVBase
import KVRESP
import Testing

private func parse(
  _ text: String, chunkBytes: Int, limits: RESPLimits = .standard
) throws(RESPError) -> [[Bytes]] {
  let stream = Bytes(text)
  var parser = RESPParser(limits: limits)
  var requests: [[Bytes]] = []
  for start in stride(from: 0, to: stream.count, by: chunkBytes) {
    parser.feed(stream[start..<min(stream.count, start + chunkBytes)])
    while let request = try parser.next() { requests.append(request) }
  }
  return requests
}

struct RESPParserTests {
  @Test func requestsDoNotDependOnTheChunks() throws {
    let stream =
      "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\n\r\n*1\r\n*0\r\n*-1\r\n\r\n  PING\n"
      + #"SET "a \x41\n\"" 'b\'\n' """# + "\r\n*1\r\n$3\r\nGE"
    for size in 1...stream.utf8.count {
      #expect(
        try parse(stream, chunkBytes: size) == [
          ["SET", "", "\r\n*1"], ["PING"], ["SET", "a A\n\"", "b'\\n", ""],
        ])
    }
  }

  @Test(arguments: [
    ("*x\r\n", "invalid multibulk length"), ("*\r\n", "invalid multibulk length"),
    ("*\n", "invalid multibulk length"), ("*01\r\n", "invalid multibulk length"),
    ("*1\n", "invalid multibulk length"), ("*9999999999999999999\r\n", "invalid multibulk length"),
    ("*111111111111111111111111111111", "invalid multibulk length"),
    ("*3\r\n", "invalid multibulk length: 3 arguments, the limit is 2"),
    ("*1\r\n*1\r\n", "expected '$', got '*'"), ("*1\r\n$-1\r\n", "invalid bulk length"),
    ("*2\r\n$5\r\nhello\r\n$4\r\n", "invalid bulk length: the request exceeds 8 bytes"),
    ("*1\r\n$1\r\nabc", "invalid CRLF in request"), ("a \"b\n", "unbalanced quotes in request"),
    ("12345678", "too big inline request"),
    ("a b c\n", "too big inline request: more than 2 arguments"),
  ])
  func invalidInputIsRefusedWithoutWaitingForMore(input: String, reason: String) {
    let limits = RESPLimits(arguments: 2, requestBytes: 8, inlineBytes: 8)
    for size in [1, 100] {
      let error = #expect(throws: RESPError.self) {
        try parse(input, chunkBytes: size, limits: limits)
      }
      #expect(error?.reason == reason)
    }
  }

  @Test func declaredLengthsReserveNoMemory() throws {
    var parser = RESPParser()
    parser.feed("*65536\r\n$8000000\r\nabc")
    #expect(try parser.next() == nil)
    #expect(parser.isInsideRequest && parser.bufferedBytes == 3)
  }

  @Test func anErrorIsPermanent() {
    var parser = RESPParser()
    for chunk: Bytes in ["*x\r\nPING\r\n", "PING\r\n"] {
      parser.feed(chunk)
      #expect(throws: RESPError.self) { try parser.next() }
    }
  }
}

struct RESPValueTests {
  static let samples: [(RESPValue, String, String)] = [
    (.ok, "+OK\r\n", "+OK\r\n"), (.error("ERR a\r\n+b"), "-ERR a  +b\r\n", "-ERR a  +b\r\n"),
    (.integer(.min), ":-9223372036854775808\r\n", ":-9223372036854775808\r\n"),
    (.bulk(""), "$0\r\n\r\n", "$0\r\n\r\n"), (.null, "$-1\r\n", "_\r\n"),
    (.nullArray, "*-1\r\n", "_\r\n"), (.array([.null]), "*1\r\n$-1\r\n", "*1\r\n_\r\n"),
    (.set([.ok]), "*1\r\n+OK\r\n", "~1\r\n+OK\r\n"),
    (.map([(.ok, .integer(1))]), "*2\r\n+OK\r\n:1\r\n", "%1\r\n+OK\r\n:1\r\n"),
    (.verbatim("a"), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"),
  ]

  @Test(arguments: samples)
  func encoding(value: RESPValue, resp2: String, resp3: String) {
    for (isRESP3, expected) in [(false, resp2), (true, resp3)] {
      var output: [UInt8] = []
      value.encode(into: &output, isRESP3: isRESP3)
      #expect(Bytes(output) == Bytes(expected))
    }
  }

  @Test(arguments: [0, 9, 10, -1, -10, 99, 100, Int64.max, Int64.min])
  func numbersHaveTheirDecimalDigits(number: Int64) {
    var encoded: [UInt8] = []
    RESPValue.integer(number).encode(into: &encoded, isRESP3: false)
    #expect(encoded == Array(":\(number)\r\n".utf8))
    #expect(Bytes(decimal: number) == Bytes("\(number)"))
  }
}
