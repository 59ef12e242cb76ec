import GoldenBytes
import KVBase
import KVLeaderless
import Testing

@Suite struct QuorumCodecTests {
  private static func version(_ time: UInt64, _ replica: UInt64) -> Version {
    Version(time: HybridTime(time), replica: ReplicaID(rawValue: replica))
  }

  private static let seen: SeenVersions = {
    var seen = SeenVersions(
      ReplicaID(rawValue: 1), after: HybridTime(0x10), through: HybridTime(0x20))
    seen.formUnion(SeenVersions([version(0x30, 1), version(0x31, 2)]))
    return seen
  }()

  private static let records: [(name: String, record: APRecord)] = [
    ("lww-empty", APRecord(.lastWriteWins)),
    (
      "lww-value",
      APRecord(
        .lastWriteWins,
        live: [VersionedValue(version(0x0A0B, 2), "value", expiry: HybridTime(0x0C00))])
    ),
    (
      "lww-deletion",
      APRecord(.lastWriteWins, live: [VersionedValue(version(0x0A0B, 2), nil)])
    ),
    ("siblings-empty", APRecord(.siblings)),
    (
      "siblings-two",
      APRecord(
        .siblings,
        live: [
          VersionedValue(version(0x20, 1), "one"),
          VersionedValue(version(0x31, 2), "", expiry: HybridTime(0x99)),
        ], seen: seen)
    ),
    ("siblings-deleted", APRecord(.siblings, seen: seen)),
  ]

  private static let entries: [(name: String, entry: APEntry)] = {
    let names = [KeyName(KeyspaceID(5), "a"), KeyName(KeyspaceID(6), "bc")]
    let replica = ReplicaID(rawValue: 7)
    let keyed = records.map { KeyedRecord(names[0], $0.record) }
    return [
      ("update", .update(keyed[1], stableTime: HybridTime(0x11), hints: [replica])),
      ("merge", .merge([keyed[2], keyed[4]], stableTime: HybridTime(0x12))),
      ("fence", .fence(HybridTime(0x13))), ("commit", .commit(HybridTime(0x14))),
      ("purge", .purge(PurgePoints(stable: HybridTime(0x14), wallTime: HybridTime(0x17)))),
      ("ceiling", .ceiling(HybridTime(0x15))), ("hint", .hint(replica, names)),
      ("hints-done", .hintsDone(replica, names)), ("drop-hints", .dropHints(replica)),
      ("drop-keyspace", .dropKeyspace(KeyspaceID(8))), ("join", .join(Epoch(0x16))),
      ("clear", .clear),
    ]
  }()

  private static let context = VersionContext(
    live: [version(0x20, 1), version(0x31, 2)], seen: seen, stableTime: HybridTime(0x10))

  private static let name = KeyName(KeyspaceID(5), "a")

  private static func encoded(_ entries: [APEntry]) -> Bytes {
    var writer = ByteWriter()
    APEntries(sequence: 0x0102, entries: entries).encode(into: &writer)
    return writer.take()
  }

  /// The bytes in the store and in the node's log must stay readable.
  @Test func storedFormatsHaveTheirGoldenBytes() throws {
    let fragment = ("fragment", APDataRecords.split(Self.encoded([.clear]), size: 6)[1])
    let samples =
      Self.records.map { ("record-\($0.name)", $0.record.encoded) } + [fragment]
      + Self.entries.map { ("entry-\($0.name)", Self.encoded([$0.entry])) }
    let problems = try GoldenBytes.problems(
      "quorum-records", version: 1, samples.map { ($0.0, $0.1.hexadecimal) })
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }

  /// Clients store contexts, so the format must not change.
  @Test func aContextHasItsGoldenBytes() throws {
    let bytes = Self.context.encoded(for: Self.name).hexadecimal
    let problems = try GoldenBytes.problems("contexts", version: 2, [("context", bytes)])
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }

  @Test func aContextIsRefusedForAnotherKeyOrKeyspace() throws {
    let bytes = Self.context.encoded(for: Self.name)
    #expect(try VersionContext(decoding: bytes, for: Self.name) == Self.context)
    for other in [KeyName(KeyspaceID(5), "b"), KeyName(KeyspaceID(6), "a")] {
      #expect(throws: WireError.self) { try VersionContext(decoding: bytes, for: other) }
    }
  }

  @Test func encodingRoundTrips() throws {
    for (_, record) in Self.records {
      #expect(try APRecord(decoding: record.encoded) == record)
      #expect(record.encodedSize == record.encoded.count)
    }
    let entries = Self.entries.map(\.entry)
    let decoded = try APEntries(decoding: Self.encoded(entries))
    #expect(decoded == APEntries(sequence: 0x0102, entries: entries))
  }

  // MARK: Damage

  /// Decodes the bytes and encodes them again. The result is `nil` if the bytes are refused.
  private struct Decoder: Sendable {
    var name: String
    var samples: [Bytes]
    var again: @Sendable (Bytes) -> Bytes?
  }

  private static let decoders = [
    Decoder(name: "record", samples: records.map(\.record.encoded)) {
      (try? APRecord(decoding: $0))?.encoded
    },
    Decoder(name: "entries", samples: entries.map { encoded([$0.entry]) }) { bytes in
      guard let decoded = try? APEntries(decoding: bytes) else { return nil }
      var writer = ByteWriter()
      decoded.encode(into: &writer)
      return writer.take()
    },
    Decoder(name: "context", samples: [context.encoded(for: name)]) {
      (try? VersionContext(decoding: $0, for: name))?.encoded(for: name)
    },
  ]

  /// A `lastWriteWins` value has no length field. It extends to the end of its record, whose length
  /// comes from the container.
  @Test func truncatedInputIsAnError() {
    for decoder in Self.decoders {
      for (number, sample) in decoder.samples.enumerated() {
        let shortest = decoder.name == "record" && number == 1 ? APRecord.headerSize : .max
        // A list that is cut before an entry is a valid shorter list.
        let head = decoder.name == "entries" ? 9 : -1
        for count in 0..<min(shortest, sample.count) where count != head {
          #expect(decoder.again(sample[0..<count]) == nil, "\(decoder.name) \(number): \(count)")
        }
      }
    }
  }

  /// Any bytes are either refused, or are the only encoding of their value.
  @Test func damagedBytesAreRefusedOrCanonical() {
    var random = SeededRandom(seed: 11)
    var accepted = 0
    var changed: [String] = []
    for decoder in Self.decoders {
      for _ in 0..<5000 {
        var bytes = decoder.samples[Int(random.below(UInt64(decoder.samples.count)))].array
        for _ in 0...random.below(3) {
          let at = Int(random.below(UInt64(bytes.count)))
          switch random.below(4) {
          case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
          case 1: bytes[at] ^= 1 << UInt8(random.below(8))
          case 2: bytes[at] = 0xFF
          default: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: at)
          }
        }
        guard let again = decoder.again(Bytes(bytes)) else { continue }
        accepted += 1
        if again != Bytes(bytes) { changed.append("\(decoder.name) \(bytes)") }
      }
    }
    #expect(changed == [])
    #expect(accepted > 500)
  }

  /// A count that exceeds the remaining bytes is refused before any allocation.
  @Test func countsAreCheckedAgainstTheRemainingBytes() {
    let most = "ffffffff"
    let none = "00000000"
    let number = "0000000000000001"
    for bytes in ["12" + most, "12" + none + most, "12" + none + "00000001" + number + most] {
      #expect(throws: WireError.self) { try APRecord(decoding: Self.bytes(bytes)) }
    }
    // The bytes before the number of versions.
    let head = Self.context.encoded(for: Self.name)[0..<17].hexadecimal
    for bytes in [head + most, head + none + most] {
      #expect(throws: WireError.self) {
        try VersionContext(decoding: Self.bytes(bytes), for: Self.name)
      }
    }
    for kind in ["02", "06", "07"] {
      let bytes = "01" + number + kind + number + most
      #expect(throws: WireError.self) { try APEntries(decoding: Self.bytes(bytes)) }
    }
  }

  private static func bytes(_ hexadecimal: String) -> Bytes {
    let digits = Array(hexadecimal)
    return Bytes(
      stride(from: 0, to: digits.count, by: 2).compactMap {
        UInt8(String(digits[$0...$0 + 1]), radix: 16)
      })
  }

  // MARK: Long contexts

  /// A client's context fits into a request, whatever the key's history. Versions that do not fit
  /// are omitted, so the write does not supersede them.
  @Test func aLongContextIsShortenedWithoutLosingData() throws {
    let many = (1...3000).map { Self.version($0 * 2, 1) }
    let narrow = VersionContext(
      live: Array(many.suffix(100)), seen: SeenVersions(many), stableTime: HybridTime(1))
    let withoutSeen = try VersionContext(decoding: narrow.encoded(for: Self.name), for: Self.name)
    #expect(
      withoutSeen == VersionContext(live: narrow.live, seen: .init(), stableTime: narrow.stableTime)
    )
    let wide = VersionContext(live: many, seen: SeenVersions(many), stableTime: HybridTime(1))
    let latest = try VersionContext(decoding: wide.encoded(for: Self.name), for: Self.name)
    #expect(latest.live.count > 1000 && latest.live == Array(many.suffix(latest.live.count)))
    let long = Bytes([UInt8](repeating: 0, count: LeaderlessLimits.contextBytes + 1))
    #expect(throws: WireError.self) { try VersionContext(decoding: long, for: Self.name) }
  }
}
