package import KVBase
package import KVCommand

/// The payload of a RESPONSE frame. It starts with u8 status code, u8 flags (bit 0: not started).
///
/// - For OK, a u8 kind and the result follow.
/// - For an error, the fields of `Failure` follow: u8 reason, u32 leader (0: unknown), u32
///   retry-after in milliseconds, u64 `renewAt` (0: none), message (u16 length, bytes), u8 whether
///   a `GroupRoute` follows, the route as a block, u8 cause, u8 remedy (0: none), and the u16
///   length of the message without the remedy.
///
/// The `FieldLayout` of the connection applies to the map, the administrative replies and the
/// errors. The replies with data are the same in both layouts.
package enum Reply: Sendable {
  /// The command was applied, and the result describes its effect.
  case applied(CommandResult, Receipt)
  case read(ReadResult, Receipt)
  /// Answers a scan with `otherPartitions`. It omits the partitions that the node did not serve.
  /// It also answers a scan or a multi-get with a `CutRequest`.
  case pages([GroupPage])
  /// A put or delete in an ap keyspace has met its consistency level.
  case stored(APReceipt)
  case values(FoundValues, APReceipt)
  /// The values are in the order of the requested keys.
  case valuesOfKeys([FoundValues], APReceipt)
  case keyPage([FoundKey], more: Bool, APReceipt)
  /// This case and the next are boxed, because they would triple the size of every reply.
  indirect case map(ClusterView)
  indirect case admin(AdminReply)
  /// Has a part for each cursor of the request, in the same order.
  case watch([WatchProgress])
  case failed(Failure)

  /// The size of the keys and values in the reply, plus an allowance for its other fields.
  package var approximateSize: Int {
    let header = 64
    let perRecord = 16
    switch self {
    case .read(.record(let record), _): return header + (record?.value.count ?? 0)
    case .read(.records(let records), _):
      return records.reduce(header) { $0 + perRecord + ($1?.value.count ?? 0) }
    case .read(.page(let records, let more), let receipt):
      return GroupPage(records, more: more, receipt).approximateSize
    case .pages(let pages): return pages.indices.reduce(0) { $0 + pages[$1].approximateSize }
    case .values(let found, _): return header + found.encodedSize
    case .valuesOfKeys(let found, _): return found.reduce(header) { $0 + $1.encodedSize }
    case .keyPage(let keys, _, _):
      return keys.reduce(header) { $0 + $1.key.count + $1.found.encodedSize }
    case .applied(.transaction(let result), _), .read(.transaction(.transaction(let result)), _):
      return header + result.approximateSize
    case .applied(.history(let reply), _), .read(.transaction(.history(let reply)), _):
      return header + reply.approximateSize
    case .applied(.redis(let result), _): return header + result.replies.count
    case .watch(let parts):
      return parts.reduce(header) { $0 + perRecord + $1.contentSize }
    case .admin(let reply): return header + reply.approximateSize
    case .read, .applied, .stored, .map, .failed: return header
    }
  }
}

extension Reply {
  package func encode(into writer: inout ByteWriter, _ layout: FieldLayout = .extensible) {
    switch self {
    case .applied(let result, let receipt):
      Self.encodeHeader(.applied, into: &writer)
      receipt.encode(into: &writer)
      result.encode(into: &writer)
      if case .history = result { writer.append(receipt.lineage) }
    case .read(let result, let receipt):
      Self.encode(result, receipt, into: &writer)
    case .pages(let pages):
      Self.encodeHeader(pages.first?.cut == nil ? .pages : .pagesInCut, into: &writer)
      GroupPage.encode(pages, into: &writer)
    case .stored(let receipt):
      Self.encodeHeader(.stored, into: &writer)
      receipt.encode(into: &writer)
    case .values(let found, let receipt):
      Self.encodeHeader(.values, into: &writer)
      receipt.encode(into: &writer)
      found.encode(into: &writer)
    case .valuesOfKeys(let found, let receipt):
      Self.encodeHeader(.valuesOfKeys, into: &writer)
      receipt.encode(into: &writer)
      writer.append(UInt32(found.count))
      for found in found { found.encode(into: &writer) }
    case .keyPage(let keys, let more, let receipt):
      Self.encodeHeader(.keyPage, into: &writer)
      receipt.encode(into: &writer)
      writer.append(more)
      writer.append(UInt32(keys.count))
      for key in keys {
        writer.append(short: key.key)
        key.found.encode(into: &writer)
      }
    case .map(let view):
      Self.encodeHeader(.map, into: &writer)
      view.encode(into: &writer, layout)
    case .admin(let reply):
      Self.encodeHeader(reply.kind, into: &writer)
      reply.encode(into: &writer, layout)
    case .watch(let parts):
      Self.encodeHeader(.watch, into: &writer)
      WatchProgress.encode(parts, into: &writer)
    case .failed(let failure): failure.encode(into: &writer, layout)
    }
  }

  private static func encodeHeader(_ kind: ReplyKind, into writer: inout ByteWriter) {
    // The low byte holds the flags, of which none is set.
    writer.append(UInt16(StatusCode.ok.rawValue) << 8)
    writer.append(kind.rawValue)
  }

  private static func encode(
    _ result: ReadResult, _ receipt: Receipt, into writer: inout ByteWriter
  ) {
    switch result {
    case .record(let record):
      encodeHeader(.record, into: &writer)
      receipt.encode(into: &writer)
      encode(record, into: &writer)
    case .records(let records):
      encodeHeader(.records, into: &writer)
      receipt.encode(into: &writer)
      writer.append(UInt32(records.count))
      for record in records { encode(record, into: &writer) }
    case .page(let records, let more):
      encodeHeader(.page, into: &writer)
      GroupPage(records, more: more, receipt).encode(into: &writer)
      if receipt.lineage != 0 { writer.append(receipt.lineage) }
    case .tooLarge:
      Reply.failed(
        Failure(
          .resourceExhausted, .none, notStarted: true,
          "the values of these keys are more than \(Limits.multiGetBytes >> 20) MiB: ask for fewer"
        )
      ).encode(into: &writer)
    case .keyspaceDropped: Reply.applied(.keyspaceDropped, receipt).encode(into: &writer)
    case .transaction(let result): Reply.applied(result, receipt).encode(into: &writer)
    }
  }

  private static func encode(_ record: Record?, into writer: inout ByteWriter) {
    writer.append(record != nil)
    guard let record else { return }
    writer.append(record.version.rawValue)
    writer.append(sized: record.value)
  }

  package init(decoding bytes: Bytes, _ layout: FieldLayout = .extensible) throws(WireError) {
    var reader = ByteReader(bytes)
    let code: UInt8 = try reader.read()
    let notStarted = try reader.readBool()
    guard code == StatusCode.ok.rawValue else {
      let known = StatusCode(rawValue: code) ?? .unknown
      self = .failed(try Failure(from: &reader, layout, code: known, notStarted: notStarted))
      try reader.finish(layout)
      return
    }
    let kind: ReplyKind = try reader.readCase(what: "reply kind")
    switch kind {
    case .applied:
      self = try Self.applied(from: &reader)
    case .record:
      let receipt = try Receipt(from: &reader)
      self = .read(.record(try Self.record(from: &reader)), receipt)
    case .records:
      let receipt = try Receipt(from: &reader)
      let count = try reader.readCount(limit: Limits.multiGetKeys, minimumSize: 1, what: "records")
      var records: [Record?] = []
      for _ in 0..<count { records.append(try Self.record(from: &reader)) }
      self = .read(.records(records), receipt)
    case .page:
      var page = try GroupPage(from: &reader)
      if !reader.isAtEnd { page.receipt.lineage = try reader.read(UInt32.self) }
      self = .read(.page(page.records, more: page.more), page.receipt)
    case .pages, .pagesInCut:
      self = .pages(try GroupPage.list(from: &reader, inCut: kind == .pagesInCut))
    case .stored: self = .stored(try APReceipt(from: &reader))
    case .values:
      let receipt = try APReceipt(from: &reader)
      self = .values(try FoundValues(from: &reader), receipt)
    case .valuesOfKeys:
      let receipt = try APReceipt(from: &reader)
      let count = try reader.readCount(limit: Limits.multiGetKeys, minimumSize: 4, what: "keys")
      var found: [FoundValues] = []
      for _ in 0..<count { found.append(try FoundValues(from: &reader)) }
      self = .valuesOfKeys(found, receipt)
    case .keyPage:
      let receipt = try APReceipt(from: &reader)
      let more = try reader.readBool()
      let count = try reader.readCount(limit: Limits.pageRecords, minimumSize: 6, what: "keys")
      var keys: [FoundKey] = []
      for _ in 0..<count {
        let key = try reader.readShort(limit: Limits.keyBytes, what: "key")
        keys.append(FoundKey(key: key, found: try FoundValues(from: &reader)))
      }
      self = .keyPage(keys, more: more, receipt)
    case .watch: self = .watch(try WatchProgress.list(from: &reader))
    default:
      self = try Self.report(kind, from: &reader, layout)
      return
    }
    try reader.finish()
  }

  private static func report(
    _ kind: ReplyKind, from reader: inout ByteReader, _ layout: FieldLayout
  )
    throws(WireError) -> Reply
  {
    let reply: Reply =
      kind == .map
      ? .map(try ClusterView(from: &reader, layout))
      : .admin(try AdminReply(kind, from: &reader, layout))
    try reader.finish(layout)
    return reply
  }

  private static func applied(from reader: inout ByteReader) throws(WireError) -> Reply {
    var receipt = try Receipt(from: &reader)
    let start: Int = reader.offset
    let result: CommandResult
    do throws(WireError) {
      result = try CommandResult(from: &reader)
    } catch {
      reader.offset = start
      return try substitute(forResult: reader.readRest(), receipt, error)
    }
    if case .history = result { receipt.lineage = try reader.read(UInt32.self) }
    return .applied(result, receipt)
  }

  /// Stands for a result with a refusal or a keyspace mode of a later release. Throws `error` if
  /// the result is undecodable in another way.
  private static func substitute(forResult result: Bytes, _ receipt: Receipt, _ error: WireError)
    throws(WireError) -> Reply
  {
    guard case .unknownValue(_, let value) = error, !result.isEmpty else { throw error }
    let advice: String = "that this client does not know (\(value)): upgrade the client"
    switch result[0] {
    // The keyspace was dropped, because this client cannot have created it.
    case 12: return .applied(.done, receipt)
    case 13:
      let message: String = "the keyspace exists, and has a mode \(advice)"
      return .failed(Failure(.alreadyExists, .none, notStarted: true, message))
    case 23, 25, 27, 28, 31:
      let message: String = "the request was refused for a reason \(advice)"
      return .failed(Failure(.failedPrecondition, .none, notStarted: true, message))
    default: throw error
    }
  }

  private static func record(from reader: inout ByteReader) throws(WireError) -> Record? {
    guard try reader.readBool() else { return nil }
    let version = LogIndex(try reader.read(UInt64.self))
    return Record(
      version: version, value: try reader.readStoredValue())
  }
}

extension Failure {
  func encode(into writer: inout ByteWriter, _ layout: FieldLayout) {
    writer.append(code.rawValue)
    writer.append(notStarted)
    writer.append(reason.rawValue)
    writer.append(leader?.rawValue ?? 0)
    writer.append(UInt32(clamping: retryAfter.milliseconds))
    writer.append(renewAt)
    writer.append(message: message)
    writer.append(optionalBlock: route, layout) { $0.encode(into: &$1, layout) }
    let length = message.utf8.count - (remedy?.phrase.utf8.count ?? 0)
    writer.append(cause?.rawValue ?? 0)
    writer.append(remedy?.rawValue ?? 0)
    writer.append(UInt16(clamping: min(length, WireLimits.errorMessageBytes)))
  }

  init(
    from reader: inout ByteReader, _ layout: FieldLayout, code: StatusCode, notStarted: Bool
  ) throws(WireError) {
    let rawReason = try reader.read(UInt8.self)
    let leader = try reader.read(UInt32.self)
    let retryAfter = try reader.read(UInt32.self)
    let renewAt = try reader.read(UInt64.self)
    let message = try reader.readMessage()
    let route: GroupRoute? = try reader.readOptionalBlock(layout) { (reader) throws(WireError) in
      try GroupRoute(from: &reader, layout)
    }
    self.init(
      code, Reason(rawValue: rawReason) ?? .none, notStarted: notStarted, message,
      leader: leader == 0 ? nil : NodeID(leader),
      retryAfter: .milliseconds(UInt64(retryAfter)), renewAt: renewAt, route: route)
    // Release 0.6.0 omits the rest in the last replies of a connection, and in some peer messages.
    guard !reader.isAtEnd else { return }
    cause = FailureCause(rawValue: try reader.read(UInt8.self))
    remedy = Remedy(rawValue: try reader.read(UInt8.self))
    let length = Int(try reader.read(UInt16.self))
    guard let remedy else { return }
    self.message = String(decoding: message.utf8.prefix(length), as: UTF8.self) + remedy.phrase
  }
}
