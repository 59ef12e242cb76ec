package import KVBase
package import KVLeaderless
package import KVNodeContract
package import KVWire

/// A message between the ap replicas of one partition.
///
/// Encoding: u8 kind, u16 partition, u64 epoch, u64 stable time, u64 clock, then the fields of the
/// kind. The preceding `PeerEnvelope` identifies the sending and receiving replicas. If the message
/// has an `ExpiryHeader`, the byte 27 and that header come before the kind.
package struct APMessage: PeerEncodable, Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    /// A write from a coordinator. `stableTime` is the stable time in the client's causal context:
    /// the client counts as having seen all versions at or below it. If `isPeriodic` is set, the
    /// replica acknowledges the write before syncing it.
    case update(operation: UInt64, KeyedRecord, stableTime: HybridTime, isPeriodic: Bool)
    case updateAnswer(operation: UInt64, UpdateResult)
    /// Requests the record of a key. `known` is the version that the coordinator already has, so
    /// that the replica can omit an identical record. `known` is zero if the replica must always
    /// send its record, for example because one version cannot identify a `siblings` record.
    case read(operation: UInt64, KeyName, ConflictPolicy, known: Version)
    /// Returns the record, or `nil` if the replica has the same version as the coordinator.
    case readAnswer(operation: UInt64, APRecord?)
    case page(operation: UInt64, RecordRange)
    case pageAnswer(operation: UInt64, [KeyedRecord], more: Bool)
    /// Records from the sender for the receiver to merge.
    case merge(transfer: UInt64, [KeyedRecord])
    /// Confirms that the transferred records are merged and durable.
    case mergeAnswer(transfer: UInt64)
    /// A part of a message that holds an oversized record.
    case fragment(Fragment)
    /// Requests checksums of all records in a key range, for a full comparison of replicas. See
    /// `ScrubDriver`.
    case sum(scrub: UInt64, ScrubRange)
    case summed(scrub: UInt64, RangeSums)
    case round(AntiEntropyMessage)
  }

  package enum UpdateResult: UInt8, Hashable, Sendable {
    /// The update is durable and applied. With `isPeriodic`, it has only been accepted.
    case stored = 1
    /// The update's timestamp is too old (at or below the write fence that anti-entropy has set) or
    /// too far ahead of the replica's clock, or the replica's disk is full. The coordinator stores
    /// a hint instead of retrying.
    case refused = 2
    /// The replica cannot accept the update now. The coordinator retries while the client is
    /// waiting, and then stores a hint.
    case overloaded = 3
  }

  package var partition: PartitionID
  package var from: ReplicaID
  package var to: ReplicaID
  /// The version of the partition's replica set that the sender knows. See `QuorumSet`.
  package var epoch: Epoch
  /// The sender's stable time, up to which all replicas agree. A version at or below this time
  /// counts as seen by the sender, even if the sender no longer stores it.
  package var stable: HybridTime
  /// The sender's hybrid clock.
  package var clock: HybridTime
  package var body: Body
  package var expiry: ExpiryHeader?

  package init(
    partition: PartitionID, from: ReplicaID, to: ReplicaID, epoch: Epoch, stable: HybridTime,
    clock: HybridTime, body: Body, expiry: ExpiryHeader? = nil
  ) {
    self.partition = partition
    self.from = from
    self.to = to
    self.epoch = epoch
    self.stable = stable
    self.clock = clock
    self.body = body
    self.expiry = expiry
  }
}

/// The messages of an anti-entropy round. One replica, the driver, reconciles the recent writes of
/// all replicas and then raises the stable time, up to which they are known to agree. See
/// `AntiEntropyDriver`.
package enum AntiEntropyMessage: Hashable, Sendable {
  /// Starts a round. Each replica responds with `mark`.
  case prepare(round: UInt64)
  /// The response to `prepare`: the replica's low-water mark. Every unfinished write that the
  /// replica coordinates has a later timestamp. `holders` is the lowest mark of a holder, if the
  /// cluster has any.
  case mark(round: UInt64, HybridTime, holders: HybridTime? = nil)
  /// Like `fence`, in a repair round. It sets no write fence.
  case compare(round: UInt64, through: HybridTime)
  /// Ends a repair round. All replicas have every version up to this time that one of them had.
  case repaired(round: UInt64, through: HybridTime)
  /// Sets a write fence: the replica must reject updates from coordinators at or below this time.
  /// Also requests checksums of the replica's recent records up to this time.
  case fence(round: UInt64, through: HybridTime)
  /// Confirms that the write fence is durable, and returns one checksum per bucket of recently
  /// written keys. `nil` means that the replica cannot provide these checksums (see
  /// `APQueryResult.sums`). In response to `list`, `nil` means that it cannot list all the keys.
  case fenced(round: UInt64, [SlotSum]?)
  /// Replaces `fenced` or `listed` if the replica cannot cover the round's target time yet. See
  /// `APQueryResult.limited`.
  case limited(round: UInt64, through: HybridTime)
  /// Requests the keys in these buckets, each with a digest of its record.
  case list(round: UInt64, [RecentSlot])
  case listed(round: UInt64, [KeyDigest])
  /// Requests the records of these keys.
  case fetch(round: UInt64, [KeyName])
  /// The response to `fetch`. `of` is the number of requested keys that the response covers,
  /// counted from the first key.
  case fetched(round: UInt64, [KeyedRecord], of: Int)
  /// Ends the round. All replicas have every version up to this time, so each adopts it as its
  /// stable time. The round's purge point is in the message's `ExpiryHeader`.
  case commit(through: HybridTime)
}

extension APMessage {
  private enum Kind: UInt8 {
    case update = 1
    case updateAnswer = 2
    case read = 3
    case readAnswer = 4
    case page = 5
    case pageAnswer = 6
    case merge = 7
    case mergeAnswer = 8
    case fragment = 30
    case sum = 9
    case summed = 10
    case prepare = 16
    case mark = 17
    case fence = 18
    case fenced = 19
    case list = 20
    case listed = 21
    case fetch = 22
    case fetched = 23
    case commit = 24
    case markWithHolders = 31
    case compare = 32
    case repaired = 33
    case limited = 34
  }

  private static let expiryHeaderKind: UInt8 = 27

  package var envelope: PeerEnvelope { PeerEnvelope(service: .ap, from: from, to: to) }

  package var priority: PeerPriority {
    switch body {
    case .update, .read, .readAnswer, .fragment: .data
    case .pageAnswer(let operation, _, _): ReplicaCopy.isCopy(operation) ? .transfer : .data
    case .merge(let transfer, _): Transfer.isAwaited(transfer) ? .data : .transfer
    case .summed, .round(.fenced), .round(.listed), .round(.fetched): .transfer
    case .updateAnswer, .page, .mergeAnswer, .sum, .round: .control
    }
  }

  private var kind: Kind {
    switch body {
    case .update: .update
    case .updateAnswer: .updateAnswer
    case .read: .read
    case .readAnswer: .readAnswer
    case .page: .page
    case .pageAnswer: .pageAnswer
    case .merge: .merge
    case .mergeAnswer: .mergeAnswer
    case .fragment: .fragment
    case .sum: .sum
    case .summed: .summed
    case .round(.prepare): .prepare
    case .round(.mark(_, _, let holders)): holders == nil ? .mark : .markWithHolders
    case .round(.compare): .compare
    case .round(.repaired): .repaired
    case .round(.fence): .fence
    case .round(.fenced): .fenced
    case .round(.limited): .limited
    case .round(.list): .list
    case .round(.listed): .listed
    case .round(.fetch): .fetch
    case .round(.fetched): .fetched
    case .round(.commit): .commit
    }
  }

  package func encode(into writer: inout ByteWriter) {
    if let expiry {
      writer.append(Self.expiryHeaderKind)
      expiry.encode(into: &writer)
    }
    writer.append(kind.rawValue)
    writer.append(partition.rawValue)
    writer.append(epoch.rawValue)
    writer.append(stable.rawValue)
    writer.append(clock.rawValue)
    switch body {
    case .update(let operation, let record, let stableTime, let isPeriodic):
      writer.append(operation)
      writer.append(isPeriodic)
      writer.append(stableTime.rawValue)
      record.encode(into: &writer)
    case .updateAnswer(let operation, let answer):
      writer.append(operation)
      writer.append(answer.rawValue)
    case .read(let operation, let name, let policy, let known):
      writer.append(operation)
      writer.append(policy.rawValue)
      known.encode(into: &writer)
      name.encode(into: &writer)
    case .readAnswer(let operation, let record):
      writer.append(operation)
      writer.append(record != nil)
      record?.encodeSized(into: &writer)
    case .page(let operation, let range):
      writer.append(operation)
      range.encode(into: &writer)
    case .pageAnswer(let operation, let records, let more):
      writer.append(operation)
      writer.append(more)
      records.encode(into: &writer)
    case .merge(let transfer, let records):
      writer.append(transfer)
      records.encode(into: &writer)
    case .mergeAnswer(let transfer): writer.append(transfer)
    case .fragment(let fragment): fragment.encode(into: &writer)
    case .sum(let scrub, let range):
      writer.append(scrub)
      range.encode(into: &writer)
    case .summed(let scrub, let sums):
      writer.append(scrub)
      sums.encode(into: &writer)
    case .round(let message): message.encode(into: &writer)
    }
  }

  package init(
    from reader: inout ByteReader, between envelope: PeerEnvelope
  ) throws(WireError) {
    var raw = try reader.read(UInt8.self)
    if raw == Self.expiryHeaderKind {
      expiry = try ExpiryHeader(from: &reader)
      raw = try reader.read(UInt8.self)
    }
    guard let kind = Kind(rawValue: raw) else {
      throw .unknownValue(what: "ap message kind", value: UInt64(raw))
    }
    from = envelope.from
    to = envelope.to
    partition = PartitionID(try reader.read(UInt16.self))
    epoch = Epoch(try reader.read(UInt64.self))
    stable = HybridTime(try reader.read(UInt64.self))
    clock = HybridTime(try reader.read(UInt64.self))
    let number = kind == .commit || kind == .fragment ? 0 : try reader.read(UInt64.self)
    body = try Self.body(kind, number, from: &reader)
  }

  private static func body(
    _ kind: Kind, _ number: UInt64, from reader: inout ByteReader
  ) throws(WireError) -> Body {
    func time() throws(WireError) -> HybridTime { HybridTime(try reader.read(UInt64.self)) }
    switch kind {
    case .update:
      let isPeriodic = try reader.readBool()
      let stableTime = HybridTime(try reader.read(UInt64.self))
      return .update(
        operation: number, try KeyedRecord(from: &reader), stableTime: stableTime,
        isPeriodic: isPeriodic)
    case .updateAnswer:
      let raw = try reader.read(UInt8.self)
      guard let answer = UpdateResult(rawValue: raw) else {
        throw .unknownValue(what: "update response", value: UInt64(raw))
      }
      return .updateAnswer(operation: number, answer)
    case .read:
      let policy: ConflictPolicy = try reader.readCase(what: "conflict policy")
      let known = try Version(from: &reader)
      return .read(operation: number, try KeyName(from: &reader), policy, known: known)
    case .readAnswer:
      guard try reader.readBool() else { return .readAnswer(operation: number, nil) }
      return .readAnswer(operation: number, try APRecord(from: &reader))
    case .page: return .page(operation: number, try RecordRange(from: &reader))
    case .pageAnswer:
      let more = try reader.readBool()
      return .pageAnswer(operation: number, try [KeyedRecord](from: &reader), more: more)
    case .merge: return .merge(transfer: number, try [KeyedRecord](from: &reader))
    case .mergeAnswer: return .mergeAnswer(transfer: number)
    case .fragment: return .fragment(try Fragment(from: &reader))
    case .sum: return .sum(scrub: number, try ScrubRange(from: &reader))
    case .summed: return .summed(scrub: number, try RangeSums(from: &reader))
    case .prepare: return .round(.prepare(round: number))
    case .mark: return .round(.mark(round: number, try time()))
    case .markWithHolders: return .round(.mark(round: number, try time(), holders: try time()))
    case .fence: return .round(.fence(round: number, through: try time()))
    case .compare: return .round(.compare(round: number, through: try time()))
    case .repaired: return .round(.repaired(round: number, through: try time()))
    case .limited: return .round(.limited(round: number, through: try time()))
    case .fenced:
      guard try reader.readBool() else { return .round(.fenced(round: number, nil)) }
      return .round(.fenced(round: number, try [SlotSum](from: &reader)))
    case .list: return .round(.list(round: number, try [RecentSlot](from: &reader)))
    case .listed: return .round(.listed(round: number, try [KeyDigest](from: &reader)))
    case .fetch: return .round(.fetch(round: number, try [KeyName](from: &reader)))
    case .fetched:
      let count = Int(try reader.read(UInt32.self))
      return .round(.fetched(round: number, try [KeyedRecord](from: &reader), of: count))
    case .commit: return .round(.commit(through: try time()))
    }
  }
}

extension AntiEntropyMessage {
  fileprivate func encode(into writer: inout ByteWriter) {
    switch self {
    case .prepare(let round): writer.append(round)
    case .mark(let round, let time, let holders):
      writer.append(round)
      writer.append(time.rawValue)
      if let holders { writer.append(holders.rawValue) }
    case .fence(let round, let time), .compare(let round, let time), .repaired(let round, let time),
      .limited(let round, let time):
      writer.append(round)
      writer.append(time.rawValue)
    case .fenced(let round, let sums):
      writer.append(round)
      writer.append(sums != nil)
      sums?.encode(into: &writer)
    case .list(let round, let slots):
      writer.append(round)
      slots.encode(into: &writer)
    case .listed(let round, let outlines):
      writer.append(round)
      outlines.encode(into: &writer)
    case .fetch(let round, let names):
      writer.append(round)
      names.encode(into: &writer)
    case .fetched(let round, let records, let count):
      writer.append(round)
      writer.append(UInt32(count))
      records.encode(into: &writer)
    case .commit(let through): writer.append(through.rawValue)
    }
  }
}

extension APMessage.Body {
  /// Whether the message is a request, as opposed to a response.
  var isRequest: Bool {
    switch self {
    case .update, .read, .page, .merge, .fragment, .sum: true
    case .round(.prepare), .round(.fence), .round(.list), .round(.fetch), .round(.commit): true
    case .round(.compare), .round(.repaired): true
    case .updateAnswer, .readAnswer, .pageAnswer, .mergeAnswer, .summed, .round: false
    }
  }

  /// Builds the response message for a query result, and returns it with its recipient. Returns
  /// `nil` if no message is needed.
  static func response(
    _ purpose: QueryPurpose, _ answer: APQueryResult
  ) -> (APMessage.Body, ReplicaID)? {
    switch (purpose, answer) {
    case (.read(let operation, let replica, let known), .record(let record)):
      let isKnown = known > .zero && record.live.last?.version == known
      return (.readAnswer(operation: operation, isKnown ? nil : record), replica)
    case (.page(let operation, let replica), .page(let records, let more)):
      return (.pageAnswer(operation: operation, records, more: more), replica)
    case (.sums(let round, let replica), .sums(let sums)):
      return (.round(.fenced(round: round, sums)), replica)
    case (.outlines(let round, let replica), .outlines(let outlines)):
      return (.round(.listed(round: round, outlines)), replica)
    case (.outlines(let round, let replica), .sums(nil)):
      return (.round(.fenced(round: round, nil)), replica)
    case (.sums(let round, let replica), .limited(let through)),
      (.outlines(let round, let replica), .limited(let through)):
      return (.round(.limited(round: round, through: through)), replica)
    case (.digests(let scrub, let replica), .digests(let sums)):
      return (.summed(scrub: scrub, sums), replica)
    case (.records(let round, let replica), .records(let records, let count)):
      return (.round(.fetched(round: round, records, of: count)), replica)
    default: return nil
    }
  }
}
