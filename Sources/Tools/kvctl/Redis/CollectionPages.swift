internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVRESP

/// Reads one collection of a Redis server page by page.
struct CollectionPages {
  struct Page {
    /// For each element, its arguments in the command that adds it.
    var elements: [[Bytes]]
    /// The current length of the whole collection, and the key's reply to `PTTL`.
    var length: Int
    var timeToLive: Int
  }

  /// Redis limits a page only by its number of elements, so that number follows their size.
  private static let pageElements = 500
  private static let pageBytes = 2 << 20
  /// The errors with which the Redis port of kvstore refuses a page that is too large.
  private static let oversized = [
    "ERR reply too large", "ERR the command or script needs too much",
  ]

  private let key: Bytes
  private let kind: CollectionHead.Kind
  private let source: RedisConnection
  private var limit = 128
  private var offset = 0
  /// The cursor of a scan, or the ID of the last stream entry that was read.
  private(set) var cursor: Bytes = "0"
  private(set) var isAtEnd = false

  init(_ key: Bytes, _ kind: CollectionHead.Kind, from source: RedisConnection) {
    self.key = key
    self.kind = kind
    self.source = source
  }

  mutating func next() throws -> Page {
    try source.send([request, [kind.lengthCommand, key], ["PTTL", key]])
    let reply = try source.next(tolerating: limit > 1 ? Self.oversized : [])
    if reply.isError {
      for _ in 0..<2 { _ = try source.next() }
      limit /= 2
      return try next()
    }
    let elements = try decode(reply)
    let page = Page(
      elements: elements, length: try source.next().number, timeToLive: try source.next().number)
    offset += elements.count
    isAtEnd = kind == .hash || kind == .set ? cursor == "0" : elements.count < limit
    let bytes = elements.joined().reduce(1) { $0 + $1.count }
    if !elements.isEmpty {
      limit = max(1, min(Self.pageElements, elements.count * Self.pageBytes / bytes))
    }
    return page
  }

  private var request: [Bytes] {
    let count = Bytes(limit.description)
    let range = [offset, offset + limit - 1].map { Bytes($0.description) }
    let start = offset == 0 ? "-" : Bytes("(".utf8 + cursor.array)
    switch kind {
    case .hash: return ["HSCAN", key, cursor, "COUNT", count]
    case .set: return ["SSCAN", key, cursor, "COUNT", count]
    case .list: return ["LRANGE", key, range[0], range[1]]
    case .zset: return ["ZRANGE", key, range[0], range[1], "WITHSCORES"]
    case .stream: return ["XRANGE", key, start, "+", "COUNT", count]
    }
  }

  private mutating func decode(_ reply: RESPValue) throws -> [[Bytes]] {
    let strings: [Bytes]
    switch kind {
    case .hash, .set: (cursor, strings) = try reply.labeledStrings
    case .list, .zset: strings = try reply.items.map { try $0.bytes }
    case .stream:
      let entries = try reply.items.map { try $0.labeledStrings }
      cursor = entries.last?.label ?? cursor
      return entries.map { [$0.label] + $0.strings }
    }
    if kind == .list || kind == .set { return strings.map { [$0] } }
    guard strings.count.isMultiple(of: 2) else { throw KVError.unexpectedReply }
    return stride(from: 0, to: strings.count, by: 2).map {
      kind == .hash ? [strings[$0], strings[$0 + 1]] : [strings[$0 + 1], strings[$0]]
    }
  }
}

extension CollectionHead.Kind {
  var lengthCommand: Bytes {
    switch self {
    case .hash: "HLEN"
    case .list: "LLEN"
    case .set: "SCARD"
    case .zset: "ZCARD"
    case .stream: "XLEN"
    }
  }

  var addCommand: Bytes {
    switch self {
    case .hash: "HSET"
    case .list: "RPUSH"
    case .set: "SADD"
    case .zset: "ZADD"
    case .stream: "XADD"
    }
  }
}
