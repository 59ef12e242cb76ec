internal import KVBase
internal import KVRESP

/// The input of a connection that has not been handled yet.
///
/// Requests are parsed on demand, so that the limits after `AUTH` apply to the requests that were
/// pipelined behind it.
struct PendingInput {
  struct Request {
    let arguments: [Bytes]
    /// When the request's last byte arrived.
    let received: ContinuousClock.Instant
  }

  /// `RedisLimits.readAheadBytes` bounds this queue.
  private var chunks = RingQueue<(bytes: Bytes, received: ContinuousClock.Instant)>(limit: .max)
  private var parser = RESPParser()
  private var parserReceived = ContinuousClock.now
  private var returned: Request?
  /// The memory of the chunks that the parser has not seen.
  private(set) var unparsedBytes = 0

  var bufferedBytes: Int {
    unparsedBytes + parser.bufferedBytes + (returned?.arguments.memoryBytes ?? 0)
  }
  var isInsideRequest: Bool { parser.isInsideRequest }
  var isEmpty: Bool { returned == nil && chunks.isEmpty && parser.bufferedBytes == 0 }

  mutating func append(_ bytes: Bytes) {
    unparsedBytes += bytes.count + RESPParser.argumentOverhead
    _ = chunks.append((bytes, .now))
  }

  mutating func next(limits: RESPLimits) throws(RESPError) -> Request? {
    if let request = returned.take() { return request }
    if !parser.isInsideRequest { parser.limits = limits }
    while true {
      if let arguments = try parser.next() {
        return Request(arguments: arguments, received: parserReceived)
      }
      guard let chunk = chunks.popFirst() else { return nil }
      unparsedBytes -= chunk.bytes.count + RESPParser.argumentOverhead
      parserReceived = chunk.received
      parser.feed(chunk.bytes)
    }
  }

  /// Makes `next` return its last result again.
  mutating func putBack(_ request: Request) { returned = request }
}

extension [Bytes] {
  /// An estimate of the memory that these arguments occupy.
  var memoryBytes: Int { reduce(0) { $0 + $1.count + RESPParser.argumentOverhead } }
}
