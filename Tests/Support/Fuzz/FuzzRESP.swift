import KVBase
import KVRESP

extension FuzzTarget {
  /// The requests of the Redis protocol. The first byte of the input selects the size of the chunks
  /// and the limits.
  static let resp = FuzzTarget(
    name: "resp",
    seeds: {
      [
        "\u{1}*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n",
        "\u{6}SET \"a\\x41\\n\" 'b\\'c'\r\n\r\nGET a\n*2\r\n$4\r\nECHO\r\n$2\r\n\r\n\r\n",
      ].map { Array($0.utf8) }
    },
    run: { input in
      guard !input.isEmpty else { return false }
      let small = RESPLimits(arguments: 4, requestBytes: 32, inlineBytes: 32)
      let limits = input[0] & 1 == 0 ? RESPLimits.standard : small
      let stream = input[1..<input.count]
      let whole = ParsedStream(stream, chunkBytes: .max, limits: limits)
      let split = ParsedStream(stream, chunkBytes: Int(input[0] >> 1) + 1, limits: limits)
      require(whole == split, "resp: \(whole) became \(split) when the input was split")
      var encoded: [UInt8] = []
      for request in whole.requests {
        RESPValue.array(request.map(RESPValue.bulk)).encode(into: &encoded, isRESP3: false)
      }
      let again = ParsedStream(Bytes(encoded), chunkBytes: .max, limits: limits)
      require(again.requests == whole.requests, "resp: \(whole) became \(again)")
      return whole.error == nil
    })

  #if ONLY_RESP
    /// Tests/System/fuzz-resp compiles this file in place of the other targets.
    static let all = [resp]
  #endif
}

private struct ParsedStream: Equatable {
  var requests: [[Bytes]] = []
  var error: RESPError?

  init(_ stream: Bytes, chunkBytes: Int, limits: RESPLimits) {
    let bound = limits.requestBytes + (limits.arguments + 1) * RESPParser.argumentOverhead
    var parser = RESPParser(limits: limits)
    do {
      for start in stride(from: 0, to: stream.count, by: min(chunkBytes, stream.count + 1)) {
        parser.feed(stream[start..<start + min(chunkBytes, stream.count - start)])
        while let request = try parser.next() {
          require((1...limits.arguments).contains(request.count), "resp: \(request)")
          requests.append(request)
        }
        require(parser.bufferedBytes <= bound, "resp: \(parser.bufferedBytes) bytes buffered")
      }
    } catch {
      self.error = error
    }
  }
}
