package import KVBase
package import KVCommand
internal import KVLeaderless

/// The payload of a REQUEST frame: u16 method, u8 count of metadata pairs, the pairs (u8 tag, u16
/// length, value; unknown tags are ignored), then the method's body.
package struct Request: Sendable {
  package enum Body: Sendable {
    case read(ReadCommand)
    /// The decoded command and its encoding from the frame. The encoded bytes are appended to the
    /// log unchanged.
    case mutate(Command, encoded: Bytes)
    case map
    case admin(AdminCall)
    indirect case watch(WatchRequest)
    /// Runs in the partition `group`.
    indirect case redis(RedisCall)
  }

  package var body: Body
  /// The time that remained until the client's deadline when the request was sent. The client
  /// library caps it at one hour.
  package var deadline: TimeAmount?
  package var consistency: Consistency?
  /// The epoch of the replica set that the client used to route the request.
  package var epoch: Epoch?
  /// For a read at level `session` in a cp keyspace, the log index that the replica must have
  /// applied first.
  package var after: LogIndex?
  /// For a stale read, the maximum acceptable staleness.
  package var maximumAge: TimeAmount?
  /// The target group of a request that has no key to route by: a scan, a repair, a verification
  /// or the end of a client session.
  package var group: GroupID?
  /// Options for a request to an ap keyspace.
  package var apOptions: APRequestOptions?
  /// The trace to which the request belongs.
  package var traceparent: TraceParent?
  /// Whether the client can try another replica, so that a node with a slow disk should refuse.
  package var hasAlternative: Bool = false
  /// Only a multi-get or a scan of a user's keyspace has a cut, and not for pending values.
  package var cut: CutRequest.Shared?
  private let layout: PassedByAddress = nil

  package init(
    _ body: Body, deadline: TimeAmount? = nil, consistency: Consistency? = nil,
    epoch: Epoch? = nil, after: LogIndex? = nil, maximumAge: TimeAmount? = nil,
    group: GroupID? = nil, apOptions: APRequestOptions? = nil
  ) {
    self.body = body
    self.deadline = deadline
    self.consistency = consistency
    self.epoch = epoch
    self.after = after
    self.maximumAge = maximumAge
    self.group = group
    self.apOptions = apOptions
  }

  package init(_ call: AdminCall, after: LogIndex? = nil, group: GroupID? = nil) {
    self.init(.admin(call), after: after, group: group)
  }

  package var method: Method {
    switch body {
    case .read(let command): command.method
    case .mutate: .mutate
    case .map: .map
    case .admin(let call): call.descriptor.method
    case .watch: .watch
    case .redis: .redis
    }
  }
}

extension Request {
  private enum Tag: UInt8 {
    case deadline = 1
    case consistency = 2
    case epoch = 3
    case after = 4
    case maximumAge = 5
    case group = 6
    case context = 7
    case timeToLive = 8
    case clock = 9
    case seen = 10
    case pending = 11
    case traceparent = 12
    case otherPartitions = 13
    case mayHold = 14
    case mergedPage = 15
    case hasAlternative = 16
    case cut = 17
    case counted = 18

    var largestValue: Int {
      switch self {
      case .context: LeaderlessLimits.contextBytes
      case .cut: CutRequest.largestEncodedSize
      default: Limits.metadataBytes
      }
    }
  }

  package func encode(into writer: inout ByteWriter) {
    writer.append(method.rawValue)
    let countAt = writer.count
    writer.append(UInt8(0))
    var count: UInt8 = 0
    func pair<T: FixedWidthInteger & BitwiseCopyable>(_ tag: Tag, _ value: T?) {
      guard let value else { return }
      let size = MemoryLayout<T>.size
      unsafe writer.append(fixed: 3 + size) { bytes in
        unsafe bytes.storeBytes(of: tag.rawValue, as: UInt8.self)
        unsafe bytes.storeBytes(of: UInt16(size).bigEndian, toByteOffset: 1, as: UInt16.self)
        unsafe bytes.storeBytes(of: value.bigEndian, toByteOffset: 3, as: T.self)
      }
      count += 1
    }
    pair(.deadline, deadline?.microseconds)
    pair(.consistency, consistency?.rawValue)
    pair(.epoch, epoch?.rawValue)
    pair(.after, after?.rawValue)
    pair(.maximumAge, maximumAge?.microseconds)
    pair(.group, group?.rawValue)
    if hasAlternative { pair(.hasAlternative, UInt8(1)) }
    if case .read(.pending) = body { pair(.pending, UInt8(1)) }
    if case .read(.scan(let scan)) = body, scan.isCounted { pair(.counted, UInt8(1)) }
    if case .read(.scan(let scan)) = body, !scan.otherPartitions.isEmpty {
      writer.append(Tag.otherPartitions.rawValue)
      writer.append(UInt16(2 * scan.otherPartitions.count))
      for partition in scan.otherPartitions { writer.append(partition.rawValue) }
      count += 1
    }
    if case .read(.scan(let scan)) = body { pair(.mergedPage, scan.mergedPage?.encoded) }
    if let apOptions {
      pair(.timeToLive, apOptions.timeToLive?.microseconds)
      pair(.clock, apOptions.clock?.rawValue)
      pair(.mayHold, apOptions.mayHold ? UInt8(1) : nil)
      if let seen = apOptions.seen {
        writer.append(Tag.seen.rawValue)
        writer.append(UInt16(Version.encodedSize))
        seen.encode(into: &writer)
        count += 1
      }
      if let context = apOptions.context {
        writer.append(Tag.context.rawValue)
        writer.append(short: context)
        count += 1
      }
    }
    if let traceparent {
      writer.append(Tag.traceparent.rawValue)
      writer.append(short: traceparent.text)
      count += 1
    }
    if let cut = cut?.value {
      writer.append(Tag.cut.rawValue)
      writer.append(UInt16(cut.encodedSize))
      cut.encode(into: &writer)
      count += 1
    }
    writer.overwrite(count, at: countAt)
    encodeBody(into: &writer)
  }

  @inline(__always) private func encodeBody(into writer: inout ByteWriter) {
    switch body {
    case .read(let command): command.encode(into: &writer)
    case .mutate(_, let encoded): writer.append(raw: encoded)
    case .map: break
    case .admin(let call): call.encode(into: &writer)
    case .watch(let request): request.encode(into: &writer)
    case .redis(let call): call.encode(into: &writer)
    }
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let raw = try reader.read(UInt16.self)
    guard let method = Method(rawValue: raw) else {
      throw .unknownValue(what: "method", value: UInt64(raw))
    }
    self.init(.map)
    var isPending = false
    var isCounted: Bool = false
    var partitions: Bytes?
    var page: MergedPage?
    for _ in 0..<(try reader.read(UInt8.self)) {
      let tag = try reader.read(UInt8.self)
      let limit = Tag(rawValue: tag)?.largestValue ?? Limits.metadataBytes
      let value = try reader.readShort(limit: limit, what: "metadata")
      if tag == Tag.pending.rawValue { isPending = true }
      if tag == Tag.counted.rawValue { isCounted = true }
      if tag == Tag.otherPartitions.rawValue { partitions = value }
      if tag == Tag.mergedPage.rawValue { page = try MergedPage(decoding: value) }
      try setMetadata(tag, to: value)
    }
    switch method {
    case .get, .multiGet, .scan:
      var command = try ReadCommand(from: &reader, method: method)
      if partitions != nil || page != nil, !isPending {
        try command.addPartitions(decoding: partitions ?? Bytes(), for: page)
      }
      if isCounted, !isPending, partitions == nil { command.countRuns() }
      body = .read(isPending ? .pending(command) : command)
    case .mutate:
      let encoded = reader.readRest()
      body = .mutate(try Command(decoding: encoded), encoded: encoded)
    case .map: body = .map
    case .watch: body = .watch(try WatchRequest(from: &reader))
    case .redis: body = .redis(try RedisCall(from: &reader))
    case .readHistory:
      let keyspace = KeyspaceID(try reader.read(UInt32.self))
      let request = try HistoryRequest(from: &reader)
      guard request.isReadOnly else { throw .invalid("history read: it has a write") }
      body = .read(.history(keyspace, request))
    case .readTransaction:
      let transaction = try Transaction(from: &reader)
      guard transaction.isReadOnly else { throw .invalid("read transaction: it has a write") }
      body = .read(.transaction(transaction))
    default: body = .admin(try AdminCall(method, from: &reader))
    }
    if cut != nil, !body.admitsCut { throw .invalid("cut: this request cannot have one") }
    try reader.finish()
  }

  /// Decodes only the parts that a node needs to queue a request. `body` remains encoded.
  package static func head(of bytes: Bytes) throws(WireError)
    -> (method: Method?, deadline: TimeAmount?, body: Bytes)
  {
    var reader = ByteReader(bytes)
    let method: Method? = Method(rawValue: try reader.read(UInt16.self))
    var deadline: TimeAmount?
    for _ in 0..<(try reader.read(UInt8.self)) {
      let tag: UInt8 = try reader.read(UInt8.self)
      let count = Int(try reader.read(UInt16.self))
      if tag == Tag.deadline.rawValue, count == 8 {
        deadline = try microseconds(&reader)
      } else {
        _ = try reader.read(count: count)
      }
    }
    return (method, deadline, reader.readRest())
  }

  private mutating func setMetadata(_ tag: UInt8, to value: Bytes) throws(WireError) {
    guard let tag = Tag(rawValue: tag) else { return }
    var reader = ByteReader(value)
    switch tag {
    case .deadline: deadline = try Self.microseconds(&reader)
    case .consistency:
      let level: Consistency = try reader.readCase(what: "consistency")
      consistency = level
    case .epoch: epoch = Epoch(try reader.read(UInt64.self))
    case .after: after = LogIndex(try reader.read(UInt64.self))
    case .maximumAge: maximumAge = try Self.microseconds(&reader)
    case .group: group = GroupID(try reader.read(UInt32.self))
    case .context: apOptions = updatedAPOptions { $0.context = reader.readRest() }
    case .timeToLive:
      // Cap the value at about 584 years, so that it fits in a `TimeAmount`.
      let duration = TimeAmount.microseconds(min(try reader.read(UInt64.self), UInt64.max / 1000))
      apOptions = updatedAPOptions { $0.timeToLive = duration }
    case .clock:
      let clock = HybridTime(try reader.read(UInt64.self))
      apOptions = updatedAPOptions { $0.clock = clock }
    case .seen:
      let version = try Version(from: &reader)
      apOptions = updatedAPOptions { $0.seen = version }
    case .mayHold:
      let mayHold = try reader.readBool()
      apOptions = updatedAPOptions { $0.mayHold = mayHold }
    case .hasAlternative: hasAlternative = try reader.readBool()
    case .cut: cut = CutRequest.Shared(try CutRequest(from: &reader))
    case .pending, .otherPartitions, .mergedPage, .counted: _ = reader.readRest()
    case .traceparent: traceparent = TraceParent(reader.readRest())
    }
    try reader.finish()
  }

  private func updatedAPOptions(_ change: (inout APRequestOptions) -> Void) -> APRequestOptions {
    var options = apOptions ?? .none
    change(&options)
    return options
  }

  /// Decodes a duration in microseconds, capped at one day.
  private static func microseconds(_ reader: inout ByteReader) throws(WireError) -> TimeAmount {
    .microseconds(min(try reader.read(UInt64.self), 86_400_000_000))
  }
}

extension Request.Body {
  /// The records of sagas are authorized by their replies, which must have the ordinary form.
  fileprivate var admitsCut: Bool {
    switch self {
    case .read(.multiGet(let keyspace, _)): !keyspace.isInternal
    case .read(.scan(let scan)): !scan.keyspace.isInternal
    default: false
    }
  }
}

extension ReadCommand {
  fileprivate var method: Method {
    switch self {
    case .get: .get
    case .multiGet: .multiGet
    case .scan: .scan
    case .pending(let read): read.method
    case .transaction: .readTransaction
    case .history: .readHistory
    }
  }

  fileprivate mutating func countRuns() {
    guard case .scan(var scan) = self, scan.keysOnly, !scan.keyspace.isInternal else { return }
    scan.isCounted = true
    self = .scan(scan)
  }

  fileprivate mutating func addPartitions(decoding bytes: Bytes, for page: MergedPage?)
    throws(WireError)
  {
    guard case .scan(var scan) = self else { return }
    var reader = ByteReader(bytes)
    while !reader.isAtEnd {
      let partition = PartitionID(try reader.read(UInt16.self))
      guard scan.otherPartitions.count < ScanCommand.maximumOtherPartitions,
        scan.otherPartitions.last.map({ $0 < partition }) ?? true
      else { throw .invalid("partitions of a scan: too many, or not in ascending order") }
      scan.otherPartitions.append(partition)
    }
    scan.mergedPage = page
    self = .scan(scan)
  }

  /// Encoding, in which each key and bound is a u16 length followed by the bytes:
  /// - get: u32 keyspace, key
  /// - multi-get: u32 keyspace, u32 count, keys
  /// - scan: u32 keyspace, lower bound, u8 whether there is an upper bound, upper bound, u8
  ///   descending, u8 keys only, u32 limit
  func encode(into writer: inout ByteWriter) {
    switch self {
    case .pending(let read): read.encode(into: &writer)
    case .transaction(let transaction): transaction.encode(into: &writer)
    case .history(let keyspace, let request, _):
      writer.append(keyspace.rawValue)
      request.encode(into: &writer)
    case .get(let keyspace, let key):
      writer.append(keyspace.rawValue)
      writer.append(short: key)
    case .multiGet(let keyspace, let keys):
      writer.append(keyspace.rawValue)
      writer.append(UInt32(keys.count))
      for key in keys { writer.append(short: key) }
    case .scan(let scan):
      writer.append(scan.keyspace.rawValue)
      writer.append(short: scan.from)
      writer.append(scan.to != nil)
      writer.append(short: scan.to ?? Bytes())
      writer.append(scan.descending)
      writer.append(scan.keysOnly)
      writer.append(UInt32(scan.limit))
    }
  }

  init(from reader: inout ByteReader, method: Method) throws(WireError) {
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    switch method {
    case .get:
      self = .get(keyspace: keyspace, key: try reader.readKey())
    case .multiGet:
      let count = try reader.readCount(limit: Limits.multiGetKeys, minimumSize: 3, what: "keys")
      var keys: [Bytes] = []
      for _ in 0..<count { keys.append(try reader.readKey()) }
      self = .multiGet(keyspace: keyspace, keys: keys)
    default:
      let from = try reader.readShort(limit: Limits.keyBytes, what: "scan start")
      let hasEnd = try reader.readBool()
      let to = try reader.readShort(limit: Limits.keyBytes, what: "scan end")
      let descending = try reader.readBool()
      let keysOnly = try reader.readBool()
      let limit = Int(try reader.read(UInt32.self))
      guard limit > 0 else { throw .invalid("scan limit: must be greater than 0") }
      self = .scan(
        ScanCommand(
          keyspace: keyspace, from: from, to: hasEnd ? to : nil, descending: descending,
          keysOnly: keysOnly, limit: min(limit, Limits.pageRecords)))
    }
  }
}
